"""The settings of a Maelstrom member: the daemon's settings, minus addresses, keys and the member list."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

from actors.storage.ownership import names_a_folder
from quorate.daemon.errors import ConflictingSettings, InvalidSetting
from quorate.daemon.settings import DEFAULT, NOWHERE, Given, Settings, settle

MAELSTROM = "Maelstrom"
USED = (
    "data-dir",
    "election-timeout-ms",
    "heartbeat-interval-ms",
    "snapshot-entries",
    "snapshot-bytes",
    "snapshot-tail-entries",
    "stop-timeout-ms",
    "log-level",
    "log-format",
)


def member_settings(given: Mapping[str, Given], member: str) -> Settings:
    """Return the settings of a member.

    Args:
        member: the id that Maelstrom has assigned.

    Raises:
        ConflictingSettings: an option is set that has no effect here.
        SettingsError: a value is invalid.
    """
    for name, value in given.items():
        if name not in USED and value.source not in (DEFAULT, NOWHERE):
            raise ConflictingSettings(
                ("maelstrom", name),
                f"{name} is set ({value.source}), but has no effect with --maelstrom, where Maelstrom names the "
                f"members and carries all messages; remove it (these options have an effect: {', '.join(USED)})",
            )
    if not names_a_folder(member):
        raise InvalidSetting("name", member, "an id that can be the name of a directory", MAELSTROM)
    folder = given["data-dir"].text
    own = Given(str(Path(folder or ".") / member), given["data-dir"].source)
    return settle({**given, "name": Given(member, MAELSTROM), "data-dir": own})


def is_durable(given: Mapping[str, Given]) -> bool:
    """Return whether members persist their state; otherwise the state is lost when they exit."""
    return given["data-dir"].text is not None
