"""No file imports from a `test_*.py`: pytest loads those by itself, and they must be free to move."""

import ast
import re

import pytest

from tests.architecture.sources import CHECKOUT, offenders


def imports_of_tests(file):
    source = file.read_text(encoding="utf-8")
    if not re.search(r"[ .]test_(?<!def test_)", source):  # parsing every file would take seconds
        return []
    found = []
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Import | ast.ImportFrom):
            paths = [getattr(node, "module", None) or "", *(alias.name for alias in node.names)]
            if any(part.startswith("test_") for path in paths for part in path.split(".")):
                found.append(ast.unparse(node))
    return found


def test_nothing_imports_from_a_test_file():
    files = sorted((CHECKOUT / "tests").rglob("*.py"))

    assert files
    assert offenders(files, imports_of_tests) == {}, "move what is shared to a helper module, or to tests/support"


@pytest.mark.parametrize(
    "line", ["import tests.a.test_b", "from tests.a import test_b", "from .test_b import c", "from . import test_b"]
)
def test_every_form_of_import_is_found(line, tmp_path):
    file = tmp_path / "helper.py"
    file.write_text(f"import os\ndef later():\n    {line}\n", encoding="utf-8")

    assert imports_of_tests(file) == [line]
