"""An embedded member's settings: the daemon's options as keywords, with defaults that suit a host program."""

from __future__ import annotations

import difflib
import os
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

from quorate.actors.log import logger
from quorate.client.environment import VARIABLES, misspelt
from quorate.raft.errors import InvalidConfig
from quorate.runtime.errors import InvalidSetting, MissingSetting, SettingsError, variable
from quorate.runtime.options import AUTO, BY_NAME, OFF, OPTIONS, PATHS, Unreadable, as_keywords, flag
from quorate.runtime.settings import DEFAULT, SECRET, Given, Settings, gather, settle
from quorate.runtime.settings_file import ARRAYS, LISTS

from . import dev

DEFAULTS = {
    "client-listen": OFF,
    "http": OFF,
    # Long enough to survive a host program that holds the GIL for 1.5 s, and short enough to replace a silent leader
    # within a call's default timeout of 5 s.
    "election-timeout-ms": "2000",
}
HEARTBEAT_INTERVAL_MS = "150"  # goes with that timeout; heartbeats are most of an idle member's CPU time
_KEYWORD = "keyword"
_OF_GUESTS = "default of a guest"
KEYWORDS = sorted(
    {"config", "dev", "guest", SECRET, *(option.attribute for option in OPTIONS)} - {"machine", "log_format"}
)
_OWN_KEYWORDS = ("wait_ready", "start_timeout", "registry")  # of `Member` itself; listed only for suggestions


def settings_from(
    machine: Callable[[], Any] | None, keywords: Mapping[str, Any], environment: Mapping[str, str] | None = None
) -> Settings:
    """Return the settings from the keywords, else the environment, else the `config` file, else the defaults.

    A keyword whose value is None counts as omitted.

    Raises:
        InvalidConfig: a setting is unknown, missing or invalid.
    """
    for keyword in keywords:
        _check_is_known(keyword)
    if environment is None:
        environment = os.environ
        for problem in misspelt_variables():
            logger.warning("{}", problem)
    with in_python_terms():
        texts = _as_texts(keywords)
        given = _gather(texts, environment)
        _check_machine(machine, given["machine"])
        is_guest = bool(_selected_by("guest", texts, environment))
        selector = _selected_by("dev", texts, environment)
        if selector:
            dev_options = dev.options(given, machine, selector)
            settings = dev.finish(settle(given | dev_options))
        elif is_guest:
            settings = settle(given | _guest_options(given))
        elif given["name"].text is None and not given["peers"].text:
            from . import sandbox  # a member with settings need not load it

            if sandbox.is_open:
                return temporary_settings(machine, sandbox.new_directory(), is_guest=False)
            raise MissingSetting("name", "the id of this member, unless it is in dev mode (dev=True or QUORATE_DEV=1)")
        else:
            settings = settle(given)
        if given["listen"].source == DEFAULT:
            settings = replace(settings, listen=BY_NAME["listen"].read(_own_address(settings)))
        return replace(
            settings, machine_class=machine, is_embedded=True, is_guest=is_guest, **_absolute_paths(settings)
        )


def temporary_settings(machine: Callable[[], Any] | None, directory: Path, *, is_guest: bool) -> Settings:
    """Return the settings of a test's cluster of one, whose data need not last."""
    keywords = {
        "dev": True,
        "guest": is_guest,
        "data_dir": directory,
        "stop_timeout_ms": 100,  # no need to wait for a last snapshot
    }
    return replace(settings_from(machine, keywords, environment={}), is_temporary=True)


def misspelt_variables() -> list[str]:
    """Return a warning for each variable of this process that looks like a misspelt setting."""
    return list(misspelt([*map(variable, [*KEYWORDS, *BY_NAME]), *VARIABLES]))


@contextmanager
def in_python_terms() -> Iterator[None]:
    """Raise a daemon's settings errors as `InvalidConfig`, with keywords in place of flags."""
    try:
        yield
    except SettingsError as error:
        field = getattr(error, "option", None) or getattr(error, "options", ["config"])[0]
        details = {
            "field": field.replace("-", "_"),
            "value": getattr(error, "value", None),
            "bound": getattr(error, "bound", ""),
        }
        raise InvalidConfig.received(as_keywords(str(error)), details) from error.__cause__


def _gather(texts: dict[str, str], environment: Mapping[str, str]) -> dict[str, Given]:
    """Gather the options as a daemon does, with keywords in place of flags, and with an embedded member's defaults."""
    given = gather(texts, environment)
    for name, (text, source) in given.items():
        if name in texts:
            given[name] = Given(text, _KEYWORD)
        elif source == DEFAULT:
            given[name] = Given(DEFAULTS.get(name, text), DEFAULT)
    if given["election-timeout-ms"].source == DEFAULT and given["heartbeat-interval-ms"].source == DEFAULT:
        given["heartbeat-interval-ms"] = Given(HEARTBEAT_INTERVAL_MS, DEFAULT)
    return given


def _selected_by(mode: str, texts: Mapping[str, str], environment: Mapping[str, str]) -> str:
    """Return the setting that has turned a mode on, or "" if it is off."""
    name = mode if mode in texts else variable(mode)
    text = texts.get(mode, environment.get(name, "")).strip()
    try:
        return f"{name}={text}" if text and flag(text) else ""
    except Unreadable as error:
        raise InvalidSetting(mode, text, error.bound, name) from None


def _guest_options(given: Mapping[str, Given]) -> dict[str, Given]:
    """Return stand-ins for the options that only a member needs."""
    texts = {"join": AUTO, "advertise": "127.0.0.1:1"}  # never used; with them, `peers` need not list the name
    if given["discover"].text and given["replicas"].source == DEFAULT:
        texts["replicas"] = "1"
    if not given["name"].text:
        texts["name"] = "guest"
    if not given["data-dir"].text:
        texts["data-dir"] = os.devnull
    return {name: Given(text, _OF_GUESTS) for name, text in texts.items()}


def _check_is_known(keyword: str) -> None:
    if keyword in KEYWORDS:
        return
    near = difflib.get_close_matches(keyword, [*KEYWORDS, *_OWN_KEYWORDS], n=1, cutoff=0.5)
    if keyword == "log_format":
        hint = 'configure the logger "quorate" with the logging module'
    elif near:
        hint = f"did you mean {near[0]!r}?"
    else:
        hint = f"the settings are {', '.join(KEYWORDS)}"
    # The value is left out, since the misspelt keyword may be the secret's.
    raise InvalidConfig.received(
        f"there is no setting {keyword!r}; {hint}", {"field": keyword, "value": None, "bound": "omitted"}
    )


def _as_texts(keywords: Mapping[str, object]) -> dict[str, str]:
    """Return the keywords that were given, as a daemon's command line would have them."""
    texts = {}
    for keyword, value in keywords.items():
        if value is not None:
            name = keyword.replace("_", "-")
            texts[name] = _as_text(name, value)
    return texts


def _as_text(name: str, value: object) -> str:
    """Return a Python value as the string that the option's parser expects."""
    if name == SECRET:
        secrets = value if isinstance(value, list | tuple) else [value]
        if not all(isinstance(each, str) for each in secrets):
            raise InvalidSetting(
                name, type(value), "a string or a list of strings; for a file, use secret-file", _KEYWORD
            )
        return "\n".join(map(str, secrets))
    is_off_by_default = name in BY_NAME and OFF in (BY_NAME[name].default, DEFAULTS.get(name))
    if value is False and is_off_by_default:
        return OFF
    if isinstance(value, str | int | float):
        return str(value)
    if isinstance(value, os.PathLike):
        return os.fsdecode(value)
    if name in LISTS and isinstance(value, Mapping):
        return ",".join(f"{id}={address}" for id, address in value.items())
    if name in ARRAYS and isinstance(value, list | tuple):
        return ",".join(map(str, value))
    if name in ARRAYS and isinstance(value, set | frozenset):
        return ",".join(sorted(map(str, value)))  # a set's order differs between processes

    if name in LISTS:
        bound = "a string, a list or a dict"
    elif name in ARRAYS:
        bound = "a string or a list"
    else:
        bound = "a string, a number, a bool or a path"
    raise InvalidSetting(name, type(value), bound, _KEYWORD)


def _check_machine(machine: object, setting: Given) -> None:
    """Check the class. The `machine` setting is for daemons, which may share the environment or the file."""
    if machine is None and setting.text != BY_NAME["machine"].default:
        bound = "unset, unless you pass that class as the first argument"
        raise InvalidSetting("machine", setting.text, bound, setting.source)
    if machine is not None and not callable(machine):
        raise InvalidConfig("machine", machine, "the state machine's class, or None for the key-value store alone")


def _own_address(settings: Settings) -> str:
    address = settings.peers.get(settings.name) or settings.advertise
    if not address:
        raise MissingSetting("peers", f"the members' addresses, including that of {settings.name}")
    return address


def _absolute_paths(settings: Settings) -> dict[str, Any]:
    """Return the settings that are paths, made absolute: the host program may change its working directory."""
    values = {option.attribute: getattr(settings, option.attribute) for option in OPTIONS if option.metavar in PATHS}
    paths = {name: value.absolute() for name, value in values.items() if isinstance(value, Path)}
    return {**paths, "files": frozenset(file.absolute() for file in settings.files)}
