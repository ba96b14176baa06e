"""Deploys releases of a service on one member."""

import itertools
import shutil

from quorate import Member
from tests.deploys.bank import compiled
from tests.support.waiting import until


def _versions(directory):
    return {file.name: (file.stat().st_size, file.stat().st_mtime_ns) for file in directory.iterdir()}


def copy_if_still(directory, copy):
    """Return a copy of a running member's directory, or None if it changed meanwhile: no crash leaves such a mix."""
    shutil.rmtree(copy, ignore_errors=True)
    try:
        before = _versions(directory)
        shutil.copytree(directory, copy, ignore=shutil.ignore_patterns("socket"))
        return copy if _versions(directory) == before else None
    except FileNotFoundError, shutil.Error:
        return None


class Host:
    """Runs one release after another on the same data."""

    def __init__(self, folder):
        self._folders = (folder / str(number) for number in itertools.count())
        self._data = next(self._folders)

    def run(self, source, work=lambda calls: None, crashes=False, **settings):
        address = {"name": "n1", "peers": "n1=127.0.0.1:7101", "listen": "127.0.0.1:0", "election_timeout_ms": 300}
        with Member(compiled(source), data_dir=self._data, **address, **settings) as member:
            result = work(member.calls)
            if crashes:  # the next release gets the files as they are now
                copy = next(self._folders)
                self._data = until(lambda: copy_if_still(self._data, copy), "a pause between writes")
            return result
