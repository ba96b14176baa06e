"""The settings file: a small subset of TOML, with limits that are checked before it is parsed (contract A6)."""

from __future__ import annotations

import re
import tomllib
from pathlib import Path
from typing import Any

from quorate.actors.text_files import NotText, decoded

from .errors import InvalidSetting, SettingsFileError, UnknownSetting
from .options import BY_NAME, Unreadable

IN_FILE = "file "  # prefix of `source` for a value that came from a file
MAX_FILE_BYTES = 64 * 1024
MAX_NESTED = 4  # no option needs a table in an array
MAX_DOTS = 8  # per key; the parser's time and memory are quadratic in the number of dots
MAX_TOKEN_LENGTH = 300  # per key or number; Python refuses to print much longer numbers
LISTS = ("peers", "witnesses", "client-peers", "http-peers", "http-hosts")  # may be tables or arrays in a file
ARRAYS = (*LISTS, "statsd-metrics", "accept-changes")

# Strings and comments. An unclosed string extends to the end, as it does for the parser.
_TEXTS = re.compile(
    r'"""(?:\\.?|[^\\])*?(?:"""|\Z)'
    r"|'''.*?(?:'''|\Z)"
    r'|"(?:\\.?|[^"\\\n])*"?'
    r"|'[^'\n]*'?"
    r"|#[^\n]*",
    re.DOTALL,
)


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
        text = decoded(content)
        _check_is_flat(file, text)
        found = tomllib.loads(text, parse_float=str)  # each option parses the text, as it does for a flag
    except OSError as error:
        raise SettingsFileError(file, f"{error.strerror or error}; choose another file with --config") from None
    except NotText as error:
        raise SettingsFileError(file, str(error)) from None
    except ValueError as error:
        raise SettingsFileError(file, f"not valid TOML: {error}") from None
    for key in found:
        if key not in BY_NAME:
            raise UnknownSetting(key, file, BY_NAME)
    return {key: _as_text(key, value, file) for key, value in found.items()}


def _check_is_flat(file: Path, text: str) -> None:
    """Reject input that would make the TOML parser run too long or overflow the stack."""
    bare = _TEXTS.sub("x", text)
    depth = 0
    for bracket in re.findall(r"[\[{\]}]", bare):
        depth = depth + 1 if bracket in "[{" else max(depth - 1, 0)
        if depth > MAX_NESTED:
            raise SettingsFileError(file, f"arrays and tables must be nested at most {MAX_NESTED} levels deep")
    for word in re.findall(r"[^=,\[\]{}\n]+", bare):
        if word.count(".") > MAX_DOTS:
            raise SettingsFileError(file, f"a name must have at most {MAX_DOTS} dots; option names contain none")
        if len(word.strip()) > MAX_TOKEN_LENGTH:
            raise SettingsFileError(file, f"a name or number must have at most {MAX_TOKEN_LENGTH} characters")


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
