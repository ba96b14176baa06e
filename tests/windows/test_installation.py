"""What the other tests of this folder run is Windows' Python, and the wheel."""

FACTS = """
import locale, os, sys
import quorate.raft
print(sys.platform, locale.getencoding(), os.path.exists("/proc/self"), quorate.raft.__file__)
"""


def test_windows_imports_the_wheel_and_sees_nothing_of_linux(wine):
    facts = wine.python("-c", FACTS).split()

    assert facts == ["win32", "cp1252", "False", r"Q:\venv\Lib\site-packages\quorate\raft\__init__.py"]
