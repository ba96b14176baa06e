"""`quorate queue`, against a real node."""

import pytest

from quorate import Client, Queue
from tests.support.served import cluster, endpoints_of
from tests.support.shell import Shell


def test_queue_is_shown_and_its_dead_letters_are_requeued_or_discarded(tmp_path, closing):
    endpoints = ",".join(endpoints_of(cluster(closing, tmp_path)))
    shell = Shell("--endpoints", endpoints, "--timeout", "30")
    assert shell("queue", "show", "mail", code=1) == "there is no queue mail\n"
    with Client(endpoints) as client:
        queue = Queue(client, "mail", attempts=1, ttl=600)
        ids = [queue.put({"to": to}, delay=3600 * (to == "e"), timeout=30) for to in "abcde"]
        for _ in range(2):
            with pytest.raises(OSError, match="no route"), queue.take():
                raise OSError("no route")
        with queue.take():
            text = shell("queue", "show", "mail")

    assert text.startswith(f"length: 3 (1 ready, 1 delayed, 1 running)\noldest: {ids[2]}, put at 2")
    assert text.endswith("attempts: 1, value: {'to': 'b'}\n    OSError: no route\n")
    assert "--all" in shell("queue", "discard", "mail", code=2)
    assert "without a slash" in shell("queue", "show", "a/b", code=2)
    assert shell("queue", "discard", "mail", ids[0]) == "discarded 1\n"
    assert "no dead letter" in shell("queue", "requeue", "mail", ids[0], code=1)
    assert shell("queue", "requeue", "mail", "--all") == "requeued 1\n"
    shown = shell.json("queue", "show", "mail")
    assert (shown["length"], shown["oldest"]["id"], shown["dead_letters"]) == (3, ids[1], [])
