"""`quorate queue`, against a real node."""

import pytest

from quorate import Client, Queue
from tests.support.served import cluster, endpoints_of
from tests.support.shell import Shell


def test_queue_is_shown_and_its_dead_letters_are_requeued_or_discarded(tmp_path, closing):
    endpoints = ",".join(endpoints_of(cluster(closing, tmp_path)))
    shell = Shell("--endpoints", endpoints, "--timeout", "30")
    assert shell("queue", "list") == "there are no queues\n"
    assert shell("queue", "requeue", "mail", "--all") == "requeued 0: there is no queue mail\n"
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
    assert shell("queue", "show", "mail", "--limit", "1").endswith("  and 1 newer; to see them, add --limit 2\n")
    assert "--all" in shell("queue", "discard", "mail", code=2)
    assert "without a slash" in shell("queue", "show", "a/b", code=2)
    assert shell("queue", "discard", "mail", ids[0]) == "discarded 1\n"
    assert "no dead letter" in shell("queue", "requeue", "mail", ids[0], code=1)
    assert shell("queue", "requeue", "mail", "--all") == "requeued 1\n"
    shown = shell.json("queue", "show", "mail")
    assert (shown["length"], shown["oldest"]["id"], shown["dead_letters"]) == (3, ids[1], [])


def test_queues_are_listed_and_a_task_is_shown_as_its_call(tmp_path, closing):
    endpoints = ",".join(endpoints_of(cluster(closing, tmp_path)))
    shell = Shell("--endpoints", endpoints, "--timeout", "30")
    task = b'{"path": "shop.tasks.send\\u001b", "args": [7], "kwargs": {"to": "ann"}}'
    with Client(endpoints) as client:
        for name, value, delay in [("mail", task, 0), ("mail", b"", 3600), ("mail0", b"", 0), ("tasks.a", task, 0)]:
            Queue(client, name, bytes).put(value, delay=delay, timeout=30)
        own = Queue(client, "tasks.own", bytes, attempts=1)
        own.put(b"[]", timeout=30)
        with pytest.raises(OSError, match="no route"), own.take():
            raise OSError("no route")
        for stray in (b"", b"/x", b"mai", b"\xff/x", b"\n/x"):
            client.put(b"quorate/queues/" + stray, "", timeout=30)

    assert shell("queue", "list").splitlines() == [
        "queue        ready  delayed  running     dead",
        "mail             1        1        0        0",
        "mail0            1        0        0        0",
        "tasks.a          1        0        0        0",
        "tasks.own        0        0        0        1",
    ]
    assert shell.json("queue", "list")["queues"][0] == {
        "name": "mail",
        "ready": 1,
        "delayed": 1,
        "running": 0,
        "dead": 0,
    }
    assert "value: shop.tasks.send\\x1b(7, to='ann')\n" in shell("queue", "show", "tasks.a")
    assert "value: b'[]'" in shell("queue", "show", "tasks.own")
    assert "value: b'{" in shell("queue", "show", "mail")
