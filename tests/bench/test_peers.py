"""The comparison of Quorate with other systems. It skips those that are not installed, as do these tests."""

import json
import os
import signal
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from bench.peers import embedded, etcd, gateways, pysyncobj
from bench.peers.comparison import Speeds
from bench.peers.report import of_footprints, of_local_reads, of_speeds
from bench.peers.system import Footprint, Load
from quorate.cli.bench.run import BenchmarkFailed, Measured
from tests.gateway.programs import require_programs
from tests.support.timeouts import run
from tests.support.waiting import until

ROOT = Path(__file__).resolve().parents[2]
QUICK = ("--rounds", "1", "--seconds", "0.1", "--outstanding", "8")


PEERS = (sys.executable, "-m", "bench.peers")


def test_each_installed_system_is_measured_in_each_benchmark():
    parts = ("writes", "reads", "unsynced", "failover", "idle", "growth")
    ran = run([*PEERS, *QUICK, "--keys", "20000", "--json", *parts], 60, os.environ, ROOT)

    assert ran.returncode == 0, ran.stderr
    found = json.loads(ran.stdout)
    synced = {"Quorate"} | ({"etcd"} if etcd.is_installed() else set())
    unsynced = {"Quorate"} | ({"PySyncObj"} if pysyncobj.is_installed() else set())
    for part, systems in (("writes", synced | {"floor"}), ("reads", synced), ("unsynced", unsynced)):
        (depth,) = found[part]
        assert depth["systems"].keys() == systems
        assert all(each["operations_per_second"] > 0 and not each["failed"] for each in depth["systems"].values())
    assert found["failover"].keys() == found["idle"].keys() == found["growth"].keys() == synced
    assert all(len(pauses_ms) == 1 and pauses_ms[0] > 0 for pauses_ms in found["failover"].values())
    assert all(grown["last_rate"] > 0 and grown["peak_mb"] > 1 for (grown,) in found["growth"].values())
    assert all(len(percents) == 3 and min(percents) > 0 for (percents,) in found["idle"].values())


def test_embedded_members_are_measured_beside_each_installed_system():
    ran = run([*PEERS, *QUICK, "--outstanding", "1,8", "--seconds", "0.5", "--json", "embedded"], 120, os.environ, ROOT)

    assert ran.returncode == 0, ran.stderr
    found = json.loads(ran.stdout)
    library = {"PySyncObj"} if pysyncobj.is_installed() else set()
    expected = [
        *((depth, {name} | library) for name in embedded.CLASSES for depth in found["embedded_unsynced"][name]),
        (found["embedded_writes"], {"Member"} | ({"etcd"} if etcd.is_installed() else set())),
        (found["embedded_linearizable"], found["embedded_writes"]["systems"].keys()),
        (found["embedded_reads"], {"member.local", "Client"}),
    ]
    assert [depth["outstanding"] for depth, _ in expected] == [1, 8, 1, 8, 1, 1, 1]
    if library:
        expected.append((found["embedded_blocking"], {"Member"} | library))
    for depth, systems in expected:
        assert depth["systems"].keys() == systems
        assert all(each["operations_per_second"] > 0 and not each["failed"] for each in depth["systems"].values())
    (footprints,) = found["embedded_idle"]
    assert len(footprints) == 3
    assert all(each["rss_mb"] > 1 and each["cpu_percent"] > 0 for each in footprints)


def test_gateways_are_measured_with_their_costs():
    require_programs()

    ran = run([*PEERS, *QUICK, "--json", "gateway"], 120, os.environ, ROOT)

    assert ran.returncode == 0, ran.stderr
    found = json.loads(ran.stdout)["gateway"]
    assert found["outstanding"] == 64
    assert (
        found["systems"].keys() == found["costs"].keys() == {"Quorate"} | ({"etcd"} if etcd.is_installed() else set())
    )
    assert found["costs"]["Quorate"].keys() == {"gateway_us", "members_us", "generator_us", "gateway_mb"}
    assert all(cost > 0 for costs in found["costs"].values() for cost in costs.values())


def test_error_responses_fail_the_gateway_benchmark():
    require_programs()

    with gateways.start_quorate() as gateway, pytest.raises(BenchmarkFailed, match=r"0 puts succeeded and [1-9]"):
        replace(gateway, arguments=("etcd", "dg==")).measure(gateways.LOAD, 1)  # our gateway lacks etcd's route


def test_missing_system_is_skipped_with_install_instructions(tmp_path):
    ran = run([*PEERS, *QUICK, "writes"], 30, {**os.environ, "PATH": str(tmp_path)}, ROOT)

    assert ran.returncode == 0, ran.stderr
    assert f"etcd is left out. To install it: {etcd.INSTALL}" in ran.stderr.splitlines()
    assert ran.stdout.startswith("| writes in flight | Quorate | p50 | p99 | of the floor |\n")


@pytest.mark.parametrize(
    "command", [(*PEERS, "writes"), (sys.executable, "-m", "quorate", "bench")], ids=["peers", "quorate bench"]
)
@pytest.mark.parametrize(("number", "code"), [(signal.SIGTERM, 143), (signal.SIGINT, 130), (signal.SIGHUP, 129)])
def test_an_interrupted_run_leaves_no_process_and_no_directory(tmp_path, command, number, code):
    environment = {**os.environ, "TMPDIR": str(tmp_path)}
    with subprocess.Popen(
        [*command, "--seconds", "60"],
        cwd=ROOT,
        env=environment,
        stderr=subprocess.PIPE,
        text=True,
        preexec_fn=lambda: signal.signal(number, signal.SIG_DFL),  # the tests may run under nohup
    ) as process:
        until(lambda: any(f"--data-dir {tmp_path}" in line for line in running()))
        process.send_signal(number)
        complaints = process.stderr.read()

    assert process.returncode == code
    assert "Traceback" not in complaints
    assert list(tmp_path.iterdir()) == []
    assert not [line for line in running() if str(tmp_path) in line]


def running():
    """Return the command lines of all processes."""
    lines = []
    for file in Path("/proc").glob("[0-9]*/cmdline"):
        try:
            lines.append(file.read_text().replace("\0", " "))
        except OSError:
            continue  # it has ended meanwhile
    return lines


def test_reported_ratios_are_medians_of_per_round_ratios():
    def measured(rate, p50_ms):
        return Measured(1, rate, p50_ms, 2 * p50_ms, {})

    speeds = Speeds(
        Load(1, reads=False),
        {
            "Quorate": [measured(100, 4), measured(10, 40), measured(300, 2)],
            "etcd": [measured(50, 2), measured(10, 10), measured(100, 4)],
            "floor": [measured(200, 1), measured(20, 1), measured(400, 1)],
        },
    )

    assert (speeds.rate_ratio("etcd"), speeds.p50_ratio("etcd")) == (2, 2)
    row = list(of_speeds("writes", [speeds]))[2]
    assert row == "| 1 | 100/s | 4.0 ms | 8.0 ms | 50/s | 4.0 ms | 8.0 ms | **2.00** | 2.00 | 50 % |"


def test_local_reads_are_reported_as_a_fraction_of_a_clients_latency():
    found = {"member.local": [Measured(1, 1e5, 0.01, 0.02, {})], "Client": [Measured(1, 800, 1.2, 3, {})]}

    *_, row = of_local_reads(Speeds(Load(1, reads=True), found))

    assert row == "| p50 | 10.0 µs | 1,200.0 µs | **1/120** |"


def test_footprints_are_medians_of_each_rounds_extremes():
    rounds = [
        [Footprint(30, 1.0), Footprint(31, 0.5)],
        [Footprint(32, 0.6), Footprint(90, 1.2)],
        [Footprint(33, 9.0), Footprint(29, 0.7)],
    ]

    assert list(of_footprints(rounds))[2:] == [
        "| memory | 30.0 MB | 33.0 MB |",
        "| share of a core | 0.60 % | 1.20 % |",
    ]
