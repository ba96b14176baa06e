"""A pytest plugin that leaves out the tests marked for another system: `linux`, `posix` or `windows`.

On Windows, the default paths are those in `tests/windows/share.txt`.
"""

import sys
from pathlib import Path

import pytest

ON_WINDOWS = sys.platform == "win32"
OTHER_SYSTEMS = {"linux": ["windows"], "win32": ["linux", "posix"]}.get(sys.platform, ["linux", "windows"])


def windows_paths(name):
    """Return the paths in a list of tests that run on Windows too."""
    lines = (Path(__file__).parent / "windows" / name).read_text(encoding="utf-8").splitlines()
    return [line for line in lines if line and not line.startswith("#")]


def deselect(config, items, is_unwanted):
    config.hook.pytest_deselected(items=[item for item in items if is_unwanted(item)])
    items[:] = [item for item in items if not is_unwanted(item)]


def pytest_configure(config):
    if ON_WINDOWS and config.args_source is pytest.Config.ArgsSource.TESTPATHS:
        config.args = windows_paths("share.txt")


def pytest_collection_modifyitems(config, items):
    deselect(config, items, lambda item: any(map(item.get_closest_marker, OTHER_SYSTEMS)))
