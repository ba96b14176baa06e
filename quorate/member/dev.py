"""Dev mode: a cluster of one that needs no settings and opens no port (contract H2)."""

from __future__ import annotations

import sys
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from quorate.actors.accepted_changes import RESULTS
from quorate.actors.storage.ownership import identity_of
from quorate.raft.storage.errors import StorageError
from quorate.runtime.errors import InvalidSetting
from quorate.runtime.settings import DEFAULT, NOWHERE, Given, Settings
from quorate.system import files, processes
from quorate.system.paths import is_dir

NAME = "quorate-dev"  # a directory records its member's name, so neither mode can open the other's
FOLDER = ".quorate-dev"  # holds the default directories
MAX_ENTRY_BYTES = 1088 * 1024  # fits the store's largest value; the log reserves eight times as much on disk
SNAPSHOT_BYTES = 4 * 1024 * 1024

OF_REAL_CLUSTERS = (
    "bucket",
    "discover",
    "replicas",
    "peers",
    "name",
    "listen",
    "advertise",
    "witness",
    "witnesses",
    "listen-udp",
)


def options(given: Mapping[str, Given], machine: object, selector: str) -> dict[str, Given]:
    """Return the options that dev mode sets.

    Raises:
        InvalidSetting: an option of a real cluster is set. Ignoring it would give a replica of that cluster a separate
            state.
    """
    unset = {name for name, each in given.items() if each.source in (DEFAULT, NOWHERE)}
    for name in OF_REAL_CLUSTERS:
        if name not in unset:
            bound = f"unset with {selector}, which runs a separate cluster of one and is not for production"
            raise InvalidSetting(name, given[name].text, bound, given[name].source)
    texts = {
        "name": NAME,
        "peers": f"{NAME}=127.0.0.1:1",  # never bound or dialled
        "data-dir": str(_directory(machine)),
        "snapshot-bytes": str(SNAPSHOT_BYTES),
    }
    chosen = {name: Given(text, DEFAULT) for name, text in texts.items() if name in unset}
    chosen["join"] = Given("false", DEFAULT)  # whatever was given: there is no cluster to join
    return chosen


def finish(settings: Settings) -> Settings:
    """Return dev mode's final settings; refuse the directory of a real member."""
    owner = identity_of(settings.data_dir)
    if owner is not None and owner.node != NAME:
        bound = f"unset, or another directory: this one belongs to the real member {owner.node}"
        raise InvalidSetting("data-dir", str(settings.data_dir), bound, "in dev mode")
    if not processes.CAN_ASK_TO_EXIT:
        # On this platform a process cannot be asked to exit, so it is killed, and writes no last snapshot. The next
        # start replays the log, and would refuse any edit of a command that had just run.
        settings = replace(settings, accept_changes=tuple(sorted({*settings.accept_changes, RESULTS})))
    return replace(settings, is_dev=True, config=settings.config.replaced(max_entry_bytes=MAX_ENTRY_BYTES))


def hide_from_git(directory: Path) -> None:
    """If this data directory is in `.quorate-dev`, put a `.gitignore` there that covers the whole folder."""
    if directory.parent.name == FOLDER:
        with suppress(OSError), (directory.parent / ".gitignore").open("x", encoding="ascii") as file:
            file.write("*\n")


def _directory(machine: object) -> Path:
    """Return the default directory or, if a typed machine's class was renamed, the one that has its state."""
    own = _default_directory(machine)
    if not (isinstance(machine, type) and hasattr(machine, "__quorate__")):
        return own
    name: str = machine.name  # type: ignore[attr-defined]
    module = sys.modules.get(machine.__module__)
    source = own.name.rpartition(".")[0]
    abandoned = []
    for each in sorted(own.parent.glob("*")):
        its_source, _, its_class = each.name.rpartition(".")
        if each != own and its_source == source and getattr(module, its_class, machine) is machine:
            abandoned.append(each)
    if not abandoned:
        return own
    # If the program ran after the class was renamed, but before the class declared its old name, the default directory
    # holds a new machine's state. So check whose state each directory has.
    return next((each for each in (own, *abandoned) if _may_hold(each, name, if_unknown=each == own)), own)


def _may_hold(directory: Path, name: str, if_unknown: bool) -> bool:
    """Whether a directory has the state of the machine with this name."""
    from quorate.actors.storage.member_backup import stored_machine  # only a rename needs the offline tools

    if not is_dir(directory):
        return False
    try:
        stored = stored_machine(directory)
    except OSError, StorageError, ValueError:
        return if_unknown  # the member reports the damage when it starts
    return stored == name if stored else if_unknown


def _default_directory(machine: object) -> Path:
    """Return a directory beside the machine's source, so that commands find it from any working directory."""
    file = None
    if isinstance(machine, type):
        module = sys.modules.get(machine.__module__)
        file = getattr(module, "__file__", None)
    name = "store" if machine is None else getattr(machine, "__name__", "machine")
    if not files.is_valid_name(name):
        name = name.strip("<>")  # a lambda's
    if file is None:
        return Path(FOLDER, name)
    source = Path(file).resolve()
    is_installed = not {"site-packages", "dist-packages"}.isdisjoint(source.parts)
    if is_installed:
        return Path(FOLDER, f"{machine.__module__}.{name}")
    return source.parent / FOLDER / f"{source.stem}.{name}"  # the module may also run as `__main__`
