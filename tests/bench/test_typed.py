"""The typed growth run."""

import json
import os
import sys
from collections import Counter

import pytest

from bench.peers.typed import tables
from bench.peers.typed.figures import DATACLASS, Codecs, Life, Phase, Size
from bench.peers.typed.phases import IN_ORDER
from bench.peers.typed.stalls import Stall
from bench.peers.typed.targets import BASELINE, judge
from tests.support.daemons import CHECKOUT
from tests.support.timeouts import run

MILLION = Size(DATACLASS, 1_000_000)
HOLDS_THE_GIL = """
import time
from bench.peers.typed.stalls import StallMeter
from quorate.actors.runtime import background

meter = background.call(lambda: StallMeter(samples_stacks=True))
began_s = time.thread_time()
sum(range(10_000_000))
held_s = time.thread_time() - began_s
print(background.call(meter.take).other_threads_s / held_s)
"""


def python(*arguments):
    ran = run([sys.executable, *arguments], 180, os.environ, CHECKOUT)
    assert ran.returncode == 0, ran.stderr
    return ran.stdout


def test_every_phase_is_measured():
    found = json.loads(python("-m", "bench.peers", "typed", "--records=1250", "--rounds=1", "--json"))

    phases = found["typed_dataclass_1250"]["phases"]
    assert phases.keys() == {*IN_ORDER, "switch", "last replica"}
    assert all(each["writes"] and each["stall"]["cpu_s"] and each["peak_bytes"] for each in phases.values())
    assert phases["snapshots"]["counts"]["SnapshotTaken"] >= 3
    assert phases["snapshots"]["counts"]["capture"] >= 3
    assert phases["restart"]["counts"].keys() & {"transfer", "vote"}
    assert len(found["typed_targets"]) == 6


def test_one_size_and_phase_can_be_selected():
    printed = python("-m", "bench.peers", "typed", "--models=1250", "--phase=pickle", "--rounds=1")

    assert "| 1,250 pydantic models |" in printed
    assert "dataclasses" not in printed
    assert "stall" not in printed


def test_stall_includes_another_thread_that_holds_the_gil():
    assert float(python("-c", HOLDS_THE_GIL)) > 0.9


def test_only_an_acknowledged_write_ends_a_pause():
    def report(*writes):
        return {"writes": writes, "counts": {}, "stall": (), "rss_bytes": 1, "peak_bytes": 1}

    phase = Phase()
    phase.record([("n1", report((0, 1, ""), (1, 6, "Unavailable"))), ("n2", report((0, 2, ""), (5, 9, "")))], 0, 10)

    assert (phase.pause_s, phase.slowest_write_s, phase.errors) == (7, 5, ["Unavailable"])


@pytest.mark.parametrize(
    ("phases", "restore_s", "missed"),
    [
        ({"switch": Phase(counts=Counter(transfer=1), errors=["Unavailable"], peak_bytes=9000)}, 10, []),
        ({"switch": Phase(counts=Counter(vote=1))}, 10, ["no election"]),
        ({"restart": Phase(stall=Stall(0.151))}, 10, ["no stall"]),
        ({"workers": Phase(errors=["Unavailable"])}, 10, ["no failed write"]),
        ({"deploy": Phase(peak_bytes=2001)}, 10, ["peak"]),
        ({"fill": Phase(rss_bytes={"n1": 1600})}, 10, ["memory per record"]),
        ({}, 16, ["restore time per record"]),
        ({}, 21, ["restore : `pickle`", "restore time per record"]),
    ],
)
def test_missed_targets_are_reported(phases, restore_s, missed):
    lives = {
        BASELINE: Life({"fill": Phase(rss_bytes={"n1": 100})}),
        MILLION: Life({"fill": Phase(rss_bytes={"n1": 1000})} | phases),
    }
    codecs = {
        BASELINE: Codecs([{"snapshot": 1, "restore": 1}], [{"snapshot": 2, "restore": 2}]),
        MILLION: Codecs([{"snapshot": 10, "restore": restore_s}], [{"snapshot": 20, "restore": 20}]),
    }

    rows = [row for row in tables.of_verdicts(judge(lives, codecs)) if "**no**" in row]

    assert all(target in row for target, row in zip(missed, rows, strict=True))
