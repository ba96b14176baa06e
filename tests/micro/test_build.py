"""`make boards` strips only what boards never use. test_memory.py and test_load.py run the result on MicroPython."""

import ast

from micro.build import UNUSED, split_errors, strip, write_sources

SOURCE = """\
TYPE_CHECKING = False
if TYPE_CHECKING:
    from .nowhere import Nothing

class Log:
    __slots__ = (
        "first",
    )
    def check(self):
        assert False

class Features:
    __slots__ = FIELDS = ("level",)
    def check(self):
        return "needed"
"""

ERRORS = """\
class Base(Exception): pass
class Rare(Base): pass
class Common(Base): pass
class Rarer(Rare): pass
"""


def test_strip_removes_unused_definitions_and_keeps_line_numbers():
    module = {}
    exec(strip(SOURCE), module)
    log, features = module["Log"], module["Features"]

    assert "TYPE_CHECKING" not in module
    assert not hasattr(log, "check")
    assert not hasattr(log, "__slots__")
    assert not hasattr(features, "__slots__")
    assert (features.FIELDS, features().check()) == (("level",), "needed")
    assert features.check.__code__.co_firstlineno == 14


def test_unimported_error_classes_are_split_off():
    def classes(source):
        return [node.name for node in ast.parse(source).body if isinstance(node, ast.ClassDef)]

    eager, lazy = split_errors(ERRORS, {"Common"})

    assert (classes(eager), classes(lazy)) == (["Base", "Common"], ["Rare", "Rarer"])


def test_remaining_code_uses_no_stripped_definition(tmp_path):
    attributes = {name.rpartition(".")[2] for name in UNUSED}
    uses = set()
    for file in write_sources(tmp_path):
        for node in ast.walk(ast.parse((tmp_path / file).read_text(encoding="utf-8"))):
            is_name = isinstance(node, ast.Name) and node.id in UNUSED
            if is_name or (isinstance(node, ast.Attribute) and node.attr in attributes):
                uses.add(ast.unparse(node))

    # These belong to other classes, and only share a name with a stripped method.
    assert uses == {
        *("self.check", "self.features.check", "node.features.check"),
        *("self.received", "link.received", "self.tracer.received"),
    }
