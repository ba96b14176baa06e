"""The passes of the build, on small programs. test_build.py runs the real result on MicroPython."""

import ast

import pytest

from quorate.micro.passes.defer import load_on_call
from quorate.micro.passes.link import link
from quorate.micro.passes.names import shorten_attributes, shorten_parameters
from quorate.micro.passes.program import Module
from quorate.micro.passes.simplify import import_attributes, inline_constants, make_plain
from quorate.micro.passes.texts import move_texts
from quorate.micro.passes.unused import remove_unused


def program_of(**sources):
    """A package `raft` with these modules."""
    modules = [Module(f"raft/{name}.py", source) for name, source in {"__init__": "", **sources}.items()]
    program = {module.name: module for module in modules}
    make_plain(program)
    import_attributes(program)
    return program


def run(module):
    names = {}
    exec(module.source(), names)
    return names


@pytest.mark.parametrize("expression", ['f"{x!r:>6} {{x}}"', 'f"{x:{width}}|{width:x}"', "f\"{'-'.join([x, x])}\""])
def test_f_strings_keep_their_value(expression):
    source = f"x, width = 'é', 12\nresult = {expression}"
    module = program_of(a=source)["raft.a"]

    assert not [node for node in ast.walk(module.tree) if isinstance(node, ast.JoinedStr)]
    assert run(module)["result"] == eval(expression, {"x": "é", "width": 12})


def test_constants_are_inlined_across_modules_except_sentinels_and_variables():
    program = program_of(
        a="LOST = const(-1)\nSTOP = 'stop'\nCOUNT = 0\ndef more():\n    global COUNT\n    COUNT += 1",
        b="from .a import COUNT, LOST, STOP\ndef f(x): return LOST**2, x is STOP, COUNT",
    )

    inline_constants(program)

    assert "return ((-1) ** 2, x is STOP, COUNT)" in program["raft.b"].source()


def test_only_unreachable_code_is_removed():
    program = program_of(
        main="from .a import Role, Typed\ndef run(role: Typed): return Role().used, getattr(role, 'named')",
        a="class Typed: pass\nclass Role:\n    __slots__ = FIELDS = ('x',)\n    def original(self): self.FIELDS\n"
        "    used = original\n    def named(self): pass\n    def unused(self):\n        from .b import B\n"
        "        _helper(self.unused)\ndef _helper(): pass",
        b="class B: pass",
    )

    remove_unused(program, ["raft.main"])

    module = run(program["raft.a"])
    assert {name for name in vars(module["Role"]) if name[0] != "_"} == {"FIELDS", "original", "used", "named"}
    assert not hasattr(module["Role"], "__slots__")
    assert "_helper" not in module
    assert "Typed" not in program["raft.main"].source()
    assert "raft.b" not in program


def test_private_attributes_share_names_except_along_base_classes():
    program = program_of(
        a="class A:\n    def __init__(self): self._first = self._named = getattr(self, '_named')",
        b="from .a import A\nclass B(A):\n    def f(self): self._second = self._method()\n    def _method(self): pass",
        c="class C:\n    def f(self, task): self._third = task._queue",
    )

    shorten_attributes(program)

    assert "self._0 = self._named" in program["raft.a"].source()
    assert "self._1 = self._method()" in program["raft.b"].source()
    assert "self._0 = task._queue" in program["raft.c"].source()


def test_public_parameters_and_keywords_keep_their_names():
    program = program_of(a="def _f(first, second): return first - second\ndef g(third): return _f(third, second=1)")

    shorten_parameters(program)

    assert "def _f(_a, second)" in program["raft.a"].source()
    assert run(program["raft.a"])["g"](third=3) == 2


def test_only_reported_sentences_move_to_the_file():
    program = program_of(
        a="def f(x):\n    if x == 'compared with something':\n        return 'compared with something'\n"
        "    count('a label that is counted')\n    raise ValueError('this is not what was expected')"
    )

    assert move_texts(program) == b"this is not what was expected\n"


def test_link_keeps_namesakes_apart():
    program = program_of(
        main="from .a import f\nfrom .b import g",
        a="def _h(): return 'a'\ndef f(): return _h()\ndef rare(): pass",
        b="from . import a\ndef _h(): return 'b'\ndef g(): return _h() + a.f()",
    )

    link(program, "raft.main", ())

    part = run(program["raft.part1"])
    assert part["g"]() == "ba"
    assert "rare" not in part
    assert "def rare" in program["raft.a"].source()


@pytest.mark.parametrize(
    ("source", "problem"),
    [
        ("def f(): pass\nf()", "only imports, definitions and assignments"),
        ("def max(): pass\ndef f(max): return max", "hides the globals"),
        ("COUNT = 0\ndef f():\n    global COUNT\n    COUNT += 1", "global"),
    ],
)
def test_link_refuses_what_it_would_break(source, problem):
    with pytest.raises(AssertionError, match=problem):
        link(program_of(main="from .a import f", a=source), "raft.main", ())


def test_deferring_an_unknown_method_fails_the_build():
    with pytest.raises(AssertionError, match="0 functions are called A.renamed"):
        load_on_call(program_of(a="class A: pass"), ["A.renamed"], "raft.b")
