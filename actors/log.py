"""The project's logger. It writes every message as one printable line, whatever text the message contains."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from .text import one_line

if TYPE_CHECKING:
    from loguru import Logger, Record


class _Logger:
    """A proxy that imports loguru's logger on first use, since clients and CLI commands rarely log."""

    _logger: Logger

    def __getattr__(self, name: str) -> Any:
        if name != "_logger":
            return getattr(self._logger, name)
        import loguru

        self._logger = loguru.logger.patch(_in_one_line)
        return self._logger


def _in_one_line(record: Record) -> None:
    record["message"] = one_line(record["message"])


logger: Logger = _Logger()  # type: ignore[assignment]
