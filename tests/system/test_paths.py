"""A path that cannot be examined is not taken for an absent one."""

import ast

import pytest

from quorate.system.paths import exists, is_dir, is_file
from tests.architecture.sources import offenders, shipped

# These skip what Python could not import either, or ask only to explain an error.
LENIENT = ("typed/releases/project.py", "typed/scalars.py", "system/usage.py", "system/windows_files.py")


def test_each_kind_of_path_is_told_apart(tmp_path):
    (tmp_path / "file").touch()
    paths = tmp_path, tmp_path / "file", tmp_path / "absent", tmp_path / "file" / "below", tmp_path / "a\0b"

    found = [(exists(path), is_dir(path), is_file(path)) for path in paths]

    assert found == [(True, True, False), (True, False, True), *[(False, False, False)] * 3]


@pytest.mark.posix
@pytest.mark.parametrize("ask", [exists, is_dir, is_file])
def test_other_error_is_raised(tmp_path, ask):
    with pytest.raises(OSError, match="File name too long"):
        ask(tmp_path / ("x" * 300))


def _lenient_calls(file):
    calls = [
        node.func for node in ast.walk(ast.parse(file.read_bytes())) if isinstance(node, ast.Call) and not node.args
    ]
    found = [ast.unparse(each) for each in calls if getattr(each, "attr", "") in ("exists", "is_dir", "is_file")]
    return [each for each in found if not each.startswith("entry.")]  # a `DirEntry` raises


def test_product_does_not_use_the_methods_of_path():
    files = [file for file in shipped() if not file.as_posix().endswith(LENIENT)]

    assert offenders(files, _lenient_calls) == {}, "use quorate.system.paths"
