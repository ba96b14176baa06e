"""The examples for real clusters, run as scripts against a real daemon."""

import sys

from examples.fifo_queue import FifoQueue
from tests.support import timeouts
from tests.support.daemons import CHECKOUT, CLEAN_ENV, bootstrapper
from tests.support.waiting import until


def told_by(example, daemon):
    command = [sys.executable, str(CHECKOUT / "examples" / example), daemon.client_address]
    ran = timeouts.run(command, 60, {**CLEAN_ENV, "PYTHONPATH": str(CHECKOUT)})
    assert (ran.returncode, ran.stderr) == (0, "")
    return ran.stdout.splitlines()


def test_queue_example_survives_a_daemon_restart(tmp_path, closing):
    daemon = closing(bootstrapper(tmp_path, "--machine", "examples.fifo_queue:FifoQueue")).start()

    pushed = [f"pushed {job}, {count} waiting" for count, job in enumerate(("wash", "dry", "fold"), 1)]
    shown = [*pushed, "popped dry, fold, wash", "0 waiting"]
    assert told_by("fifo_queue.py", daemon) == shown
    daemon.kill()
    daemon.start()
    assert told_by("fifo_queue.py", daemon) == shown


def test_queue_example_restores_from_its_snapshot():
    queue, copy = FifoQueue(), FifoQueue()
    for item in (b"", b"one", b"two"):
        queue.apply(b"push " + item)
    saved = b"".join(queue.snapshot())
    copy.restore([saved[:5], saved[5:]])
    assert [copy.apply(b"pop") for _ in range(4)] == [b"", b"one", b"two", None]


def test_lock_and_election_examples_run_against_a_daemon(tmp_path, closing):
    daemon = closing(bootstrapper(tmp_path)).start()
    until(lambda: daemon.is_ready)
    assert told_by("lock_and_election.py", daemon)[-3:] == [
        "each token was greater than the one before: True",
        "ann leads",
        "bob leads",
    ]
