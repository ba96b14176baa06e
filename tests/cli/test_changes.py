"""The changes that `quorate watch` keeps while its command runs."""

import pytest

from quorate import LocalCluster
from quorate.actors.errors import Compacted
from quorate.cli.changes import Backlog, latest_values
from quorate.raft.machines.kv_commands import MAX_KEY_BYTES
from tests.support.waiting import until

T = 60


def write_other_keys(cluster):
    with cluster.batch(T) as batch:
        for number in range(100):
            batch.put(f"other/{number}", "")


@pytest.mark.parametrize(("latest", "expected"), [(False, [b"2", b"3"]), (True, [b"3"])])
def test_changes_outlast_the_history(closing, latest, expected):
    cluster = closing(LocalCluster(1))
    watch, unread = cluster.watch("k", timeout=T), cluster.watch("k", timeout=T)
    backlog, values = Backlog(watch, latest), latest_values(cluster, b"k", T)
    events = iter(backlog)
    assert next(values).value is None
    cluster.put("k", "1", timeout=T)
    assert next(events).value == b"1"

    cluster.put("k", "2", timeout=T)
    last = cluster.put_item("k", "3", timeout=T).revision
    until(lambda: backlog.select([], [], [], 0) and watch.revision > last)
    for _ in range(90):
        write_other_keys(cluster)

    with pytest.raises(Compacted):
        unread.next(T)
    assert [next(events).value for _ in expected] == expected
    assert next(values).value == b"3"


def test_latest_value_of_the_longest_key_is_not_that_of_the_next_key(closing):
    cluster = closing(LocalCluster(1))
    cluster.put("other", "value", timeout=T)

    assert next(latest_values(cluster, b"k" * MAX_KEY_BYTES, T)).value is None
