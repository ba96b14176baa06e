"""Startup errors and exit codes. Each error is a single line that includes the remedy."""

from __future__ import annotations

import difflib
from collections.abc import Iterable

from quorate.raft.errors import PortableError

STOPPED = 0
FAILED = 1
WRONG_SETTINGS = 2
UNUSABLE_DIRECTORY = 3
CANNOT_LISTEN = 4
MAX_SHOWN = 1000  # longer values are truncated in error messages


class SettingsError(PortableError):
    """Base class of errors in the settings."""


class InvalidSetting(SettingsError):
    """An option has an invalid value.

    Attributes:
        bound: a description of the allowed values.
        source: where the value was given.
    """

    def __init__(self, option: str, value: object, bound: str, source: str) -> None:
        super().__init__(f"{option} is {_shown(value)} ({source}); it must be {bound}")
        self.option = option
        self.value = value
        self.bound = bound
        self.source = source


class InvalidSecretSetting(SettingsError):
    """The shared secret cannot be used. Unlike `InvalidSetting`, this never holds the value."""

    option = "secret"


class MissingSetting(SettingsError):
    """A required option is not set."""

    def __init__(self, option: str, what: str) -> None:
        super().__init__(
            f"{option} is not set: {what}; give --{option}, {variable(option)}, or {option} = … in the --config file"
        )
        self.option = option


class MissingLibrary(SettingsError):
    """An option needs a library that is not installed.

    Attributes:
        extra: the package extra that installs the library.
    """

    def __init__(self, option: str, extra: str, module: str) -> None:
        super().__init__(f"{option} needs {module}, which is missing; run pip install 'quorate-raft[{extra}]'")
        self.option = option
        self.extra = extra


class ConflictingSettings(SettingsError):
    """Two options are mutually exclusive, or one requires the other."""

    def __init__(self, options: tuple[str, ...], problem: str) -> None:
        super().__init__(problem)
        self.options = options


class UnknownSetting(SettingsError):
    """The settings file has an unknown key.

    Attributes:
        nearest: the option that was probably meant, or None.
    """

    def __init__(self, key: str, file: object, known: Iterable[str]) -> None:
        known = sorted(known)
        found = difflib.get_close_matches(key.lower().replace("_", "-"), known, n=1, cutoff=0.5)
        self.key = key
        self.nearest = found[0] if found else None
        hint = f"did you mean {self.nearest!r}?" if self.nearest else f"the options are {', '.join(known)}"
        super().__init__(f"{file}: there is no option {_shown(key)}; {hint}")


class SettingsFileError(SettingsError):
    """The settings file cannot be read."""

    def __init__(self, path: object, why: str) -> None:
        super().__init__(f"{path}: {why}")
        self.path = path


def _shown(value: object) -> str:
    """Format a value for an error message: on one line, truncated if very long."""
    text = repr(value)
    return text if len(text) <= MAX_SHOWN else f"{text[:MAX_SHOWN]}…"


def variable(option: str) -> str:
    return "QUORATE_" + option.upper().replace("-", "_")
