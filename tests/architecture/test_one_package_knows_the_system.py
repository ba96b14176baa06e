"""Only `quorate.system` knows the operating system. `make types` finds the calls that one of the systems lacks."""

import ast

import pytest

from tests.architecture.sources import name, offenders, shipped

pytestmark = pytest.mark.contract("W1")

EXEMPT = ("quorate/system/", "micro/")  # a board's program cannot import that package
SYSTEM_MODULES = {"_winapi", "ctypes", "fcntl", "grp", "msvcrt", "platform", "pty", "pwd", "resource", "termios"}
SYSTEM_NAMES = {"os.name", "os.uname", "sys.getwindowsversion", "sys.platform"}
VARYING_MODULES = {"_socket", "errno", "mmap", "os", "select", "signal", "socket", "time"}


def asks_about_the_system(node):
    match node:
        case ast.Import(names):
            return any(each.name.partition(".")[0] in SYSTEM_MODULES for each in names)
        case ast.ImportFrom(module, names, level=0):
            return module in SYSTEM_MODULES or any(f"{module}.{each.name}" in SYSTEM_NAMES for each in names)
        case ast.Attribute(ast.Name(module), attribute):
            return f"{module}.{attribute}" in SYSTEM_NAMES
        case ast.Call(ast.Name("hasattr" | "getattr"), [ast.Name(module), ast.Constant(), *_]):
            return module in VARYING_MODULES
        case ast.Constant(str(text)):
            return text.startswith(("/proc/", "/sys/"))
    return False


def questions(source):
    return [ast.unparse(node) for node in ast.walk(ast.parse(source)) if asks_about_the_system(node)]


def test_no_other_code_asks_which_system_it_runs_on():
    files = [file for file in shipped() if not name(file).startswith(EXEMPT)]

    assert offenders(files, lambda file: questions(file.read_bytes())) == {}


@pytest.mark.parametrize(
    "line",
    [
        "import fcntl",
        "from resource import getrlimit",
        "from sys import platform",
        "is_windows = os.name == 'nt'",
        "can_fork = hasattr(os, 'fork')",
        "open(f'/proc/{pid}/stat')",
    ],
)
def test_question_is_found(line):
    assert len(questions(line)) == 1
