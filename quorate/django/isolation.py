"""Gives each test an empty state, in a temporary cluster of one (contract J2).

The member is a guest in dev mode. So it starts only in a test that uses it, and runs no schedules or workers.
"""

from __future__ import annotations

import os
import shutil
import tempfile
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from functools import wraps
from pathlib import Path
from typing import TYPE_CHECKING, Any

from quorate.system.paths import exists

if TYPE_CHECKING:
    from quorate.member.member import Member


class Isolation:
    """Empties the member before and after each test."""

    def __init__(self) -> None:
        self._member: Member | None = None
        self._directories: dict[int, Path] = {}  # by pid, so that a forked worker never deletes its parent's
        self._is_in_test = False
        self._wraps_unittest = False
        self._lock = threading.RLock()  # a live server's threads may make the first call together

    def wrap_unittest(self) -> None:
        """Run every `TestCase` inside `test`. Django has no signal for that, and a project may have any runner."""
        from unittest import TestCase

        if self._wraps_unittest:
            return
        self._wraps_unittest = True
        run = TestCase.run

        @wraps(run)
        def run_isolated(*args: Any, **kwargs: Any) -> Any:
            with self.test():
                return run(*args, **kwargs)

        TestCase.run = run_isolated  # type: ignore[method-assign]

    def adopt(self, member: Member) -> None:
        """Move the member to a temporary directory, unless it has one."""
        # A worker of `--parallel` needs its own, but a child that a test forks shares that test's state.
        if self._member is member and self._is_in_test:
            return
        with self._lock:
            if os.getpid() not in self._directories:
                self.wrap_unittest()
                self._renew(member)
                self._member = member

    @contextmanager
    def test(self) -> Iterator[None]:
        """Begin with an empty state, and leave one behind. Quorate's pytest plugin calls this too."""
        if self._is_in_test:  # pytest runs a `TestCase`, whose fixtures may have written already
            yield
            return
        self._empty()
        self._is_in_test = True
        try:
            yield
        finally:
            self._is_in_test = False
            self._empty()

    def _empty(self) -> None:
        if self._member is None:
            return
        lifecycle = self._member._lifecycle
        is_unused = lifecycle.is_deferred and not exists(lifecycle.settings.data_dir)
        if not is_unused or os.getpid() not in self._directories:
            self._renew(self._member)

    def _renew(self, member: Member) -> None:
        from multiprocessing.util import Finalize

        from quorate.member.settings import temporary_settings

        if os.getpid() not in self._directories:
            Finalize(None, self._discard, (member,), exitpriority=0)  # unlike `atexit`, it runs in forked workers too
        self._discard(member)
        directory = Path(tempfile.gettempdir(), f"quorate-test-{os.urandom(16).hex()}")  # the first use creates it
        lifecycle = member._lifecycle
        old = lifecycle.settings
        lifecycle.settings = temporary_settings(old.machine_class, directory, is_guest=old.is_guest)
        lifecycle.defer()
        self._directories[os.getpid()] = directory

    def _discard(self, member: Member) -> None:
        member.close()
        if directory := self._directories.get(os.getpid()):
            shutil.rmtree(directory, ignore_errors=True)


isolation = Isolation()
