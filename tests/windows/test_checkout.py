"""Git can check the repository out on Windows, unchanged."""

import re
import subprocess
from collections import Counter
from pathlib import PurePosixPath

from tests.support.daemons import CHECKOUT

INVALID_NAME = re.compile(r'[<>:"|?*\\]|[. ]$|^(aux|con|nul|prn|com\d|lpt\d)(\.|$)', re.IGNORECASE)


def git(*arguments):
    return subprocess.check_output(["git", *arguments], cwd=CHECKOUT, encoding="utf-8")


def test_names_are_valid_and_differ_in_more_than_case():
    files = map(PurePosixPath, git("ls-files", "-z").split("\0"))
    paths = {path for file in files for path in (file, *file.parents)}
    spellings = Counter(str(path).casefold() for path in paths)

    assert [path for path in paths if INVALID_NAME.search(path.name)] == []
    assert [path for path, count in spellings.items() if count > 1] == []


def test_no_file_is_left_to_autocrlf():
    files = git("ls-files", "--eol").splitlines()

    assert [file for file in files if "eol=lf" not in file and "attr/-text" not in file] == []
