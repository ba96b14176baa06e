"""What a finalizer has swallowed. `test_command_line.py` has real commands and signals."""

import sys
import threading

import pytest

from quorate.cli.lost_signals import raising_lost_signals


class Garbage:
    def __init__(self, error):
        self.error = error

    def __del__(self):
        raise self.error


def drop_while_holding(lock):
    with lock:
        Garbage(KeyboardInterrupt)


def test_interrupt_does_not_skip_the_release_of_a_lock():
    lock = threading.Lock()

    with raising_lost_signals(), pytest.raises(KeyboardInterrupt):
        drop_while_holding(lock)

    assert not lock.locked()


@pytest.mark.parametrize("error", [SystemExit, ValueError])
def test_finalizers_own_error_is_only_reported(error, monkeypatch):
    reported = []
    monkeypatch.setattr(sys, "unraisablehook", lambda lost: reported.append(lost.exc_type))

    with raising_lost_signals():
        Garbage(error)

    assert reported == [error]
