"""The settings file: TOML, with one key for each option."""

from __future__ import annotations

import tomllib
from pathlib import Path
from typing import Any

from quorate.actors.text_files import NotText, decoded

from .errors import InvalidSetting, SettingsFileError, UnknownSetting
from .options import BY_NAME, Unreadable

IN_FILE = "file "  # prefix of `source` for a value that came from a file
MAX_FILE_BYTES = 64 * 1024
LISTS = ("peers", "witnesses", "client-peers", "http-peers", "http-hosts")  # may be tables or arrays in a file
ARRAYS = (*LISTS, "statsd-metrics", "accept-changes")


def read(file: Path) -> dict[str, str]:
    """Return the options in a file, as strings.

    Raises:
        SettingsFileError: the file cannot be read, or is not valid TOML.
        UnknownSetting: it has an unknown key.
        InvalidSetting: a value is not a string, number, boolean, list or table.
    """
    try:
        with open(file, "rb") as opened:
            content = opened.read(MAX_FILE_BYTES + 1)
        if len(content) > MAX_FILE_BYTES:
            raise SettingsFileError(file, f"a settings file must be at most {MAX_FILE_BYTES:,} bytes")
        found = tomllib.loads(decoded(content), parse_float=str)  # each option parses the text, as it does for a flag
        for key in found:
            if key not in BY_NAME:
                raise UnknownSetting(key, file, BY_NAME)
        return {key: _as_text(key, value, file) for key, value in found.items()}
    except OSError as error:
        raise SettingsFileError(file, f"{error.strerror or error}; choose another file with --config") from None
    except NotText as error:
        raise SettingsFileError(file, str(error)) from None
    except ValueError as error:
        raise SettingsFileError(file, f"not valid TOML: {error}") from None
    except RecursionError:
        raise SettingsFileError(file, "it is nested too deeply; no option needs more than one table or array") from None


def _as_text(key: str, value: Any, file: Path) -> str:
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, (str, int)):
        return str(value)
    if key in LISTS and isinstance(value, dict):
        for id, address in value.items():
            if _looks_like_setting(id, address):
                raise SettingsFileError(
                    file,
                    f"the line {id} = … is below [{key}], so it is read as a member; move it above [{key}], "
                    f'to the other settings (if a member has this name, write {key} = "{id}=HOST:PORT,…")',
                )
        return ",".join(f"{id}={address}" for id, address in value.items())
    if key in ARRAYS and isinstance(value, list):
        return ",".join(str(part) for part in value)
    raise InvalidSetting(key, value, "a string, a number, or true or false", f"{IN_FILE}{file}")


def _looks_like_setting(id: str, value: Any) -> bool:
    """Return whether a table entry looks like a misplaced setting: it has an option's name and a valid value."""
    option = BY_NAME.get(id.lower().replace("_", "-"))
    if option is None:
        return False
    try:
        option.value_of(str(value))
    except Unreadable:
        return False
    return True
