"""Deploys releases of a service on one member."""

import itertools
import shutil

from quorate import Member


class Host:
    """Runs one release after another on the same data."""

    def __init__(self, folder):
        self._folders = (folder / str(number) for number in itertools.count())
        self._data = next(self._folders)

    def run(self, source, work=lambda calls: None, crashes=False, **settings):
        names = {"__name__": "bank"}
        exec(source, names)
        address = {"name": "n1", "peers": "n1=127.0.0.1:7101", "listen": "127.0.0.1:0", "election_timeout_ms": 300}
        with Member(names["Bank"], data_dir=self._data, **address, **settings) as member:
            result = work(member.calls)
            if crashes:  # the next release gets the files as they are now
                self._data = shutil.copytree(self._data, next(self._folders), ignore=shutil.ignore_patterns("socket"))
            return result
