"""The files `origin` and `joining` in a data directory. Later releases must read what is written here."""

import json
import time

import pytest

from quorate.actors.runtime import background
from quorate.runtime.membership.joining import Joining
from quorate.transport_zmq.wire.reports import UNKNOWN_AGE_MS
from tests.member.members import T, bound, configuration_of, free_peers, origin_has, ready, runtime_of, says
from tests.support.waiting import until

pytestmark = pytest.mark.contract("M18", "M19")

ORIGIN = '{"cluster": %d, "known_s": %s, "voted_s": %s, "reason": "%s", "holder": "%s"}'


def test_content_is_stable(launch, tmp_path, monkeypatch):
    peers, began_s, steps, record = free_peers(2), time.time(), [], Joining._record

    async def read_back(joining, step):
        await record(joining, step)
        steps.append((tmp_path / "n2" / "joining").read_text())

    monkeypatch.setattr(Joining, "_record", read_back)
    first = ready(launch("n1", {"n1": peers["n1"]}, join="auto"))
    disks = bound(ready(launch("n2", peers, join="auto")), *peers)
    origin_has("cluster", *(tmp_path / name for name in peers))

    assert (tmp_path / "n1" / "joining").read_text() == f"bootstrap {disks['n1']:x} (('n1',), ())"
    assert until(lambda: steps[2:]) == ["joined"] and steps[:2] == [f"add {disks['n2']:x}", f"promote {disks['n2']:x}"]
    for name in peers:
        text = (tmp_path / name / "origin").read_text()
        known_s, voted_s = map(json.loads(text).get, ("known_s", "voted_s"))
        assert text == ORIGIN % (configuration_of(first).cluster, known_s, voted_s if name == "n1" else "null", "", "")
        assert began_s <= (voted_s or known_s) <= known_s <= time.time()


def test_stored_reason_counts_only_for_its_cluster(launch, tmp_path):
    peers = free_peers(3)
    first, second = launch("n1", peers, join=False), launch("n2", peers, join=False)
    ready(first, second).put("k", "v", timeout=T)
    cluster = configuration_of(first).cluster
    first.close()

    (tmp_path / "n1" / "origin").write_text(ORIGIN % (cluster ^ 1, 2.5, 1.5, "a stored reason", "n3"))
    with first:
        assert first.why_not_ready != "a stored reason"
    (tmp_path / "n1" / "origin").write_text(ORIGIN % (cluster, 2.5, 1.5, "a stored reason", "n3"))
    with first:
        assert first.why_not_ready == says(second, "stored") == "a stored reason"


def test_damaged_content_does_not_stop_a_member(launch, tmp_path):
    member = ready(launch("n1", free_peers(1), join="auto"))
    member.put("k", "v", timeout=T)
    cluster = configuration_of(member).cluster
    texts = [
        "",
        "\0" * 99,
        "é",
        "null",
        "[" * 100_000,
        (ORIGIN % (cluster, 2.5, 1.5, "why", ""))[:-9],
        "add",
        "promote 0",
    ]
    texts += [ORIGIN % (cluster, known_s, 1.5, "", "") for known_s in ('"1"', "NaN", "1e999", "-1e99")]

    for text in texts:
        member.close()
        for file in ("origin", "joining"):
            (tmp_path / "n1" / file).write_text(text, encoding="utf-8")
        member.start()

        assert ready(member).get("k", timeout=T) == b"v"
        assert background.call(lambda: runtime_of(member).membership.origin.known_ms) == UNKNOWN_AGE_MS, text[:99]
