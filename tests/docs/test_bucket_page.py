"""The procedures of docs/bucket.md and of its sections in the runbook, with daemons and a real S3 server."""

import json
import re
import signal
from contextlib import closing
from subprocess import PIPE, STDOUT

import pytest

from quorate.runtime.bucket import archive, backups
from quorate.transport_zmq.security.secret import generate
from tests.bucket.conftest import bucket, s3_server
from tests.docs.pages import CHECKOUT, blocks, commands_under
from tests.support.daemon_cluster import IDS, Daemons
from tests.support.daemons import quorate
from tests.support.waiting import T, until

__all__ = ["bucket", "s3_server"]

PAGE = (CHECKOUT / "docs" / "bucket.md").read_text(encoding="utf-8")
URL = "s3://my-bucket/tickets"


class Cluster(Daemons):
    """Three daemons, which get `variables` at their next start."""

    def __init__(self, folder, bucket):
        super().__init__(folder)
        self.variables = {**bucket.environment(), "QUORATE_SECRET": generate(), "QUORATE_PEERS": self.peers}
        self._url = bucket.url

    def start(self, *ids, **variables):
        self.variables |= variables
        for id in ids or IDS:
            self.members[id].start(environment=self.variables)

    def roll_out(self, **variables):
        for id in IDS:
            self.stop(id)
            self.start(id, **variables)
            self.ready()

    def replace(self, **variables):
        self.stop()
        self.lose_disk()
        self.start(**variables)

    def until_all_say(self, text):
        for member in self.members.values():
            until(lambda member=member: text in member.ask("/readyz")[1], lambda member=member: member.logged)

    def run(self, *arguments):
        with quorate(*arguments, environment=self.variables, stdout=PIPE, stderr=STDOUT) as process:
            printed = process.stdout.read()
        assert process.returncode == 0, printed
        return printed

    def follow(self, heading, *more, backup=""):
        """Run the commands under a heading, and return what they print."""
        text = "".join(commands_under(heading, "bucket.md")).replace(f"{URL}/backups/….backup", backup)
        return "".join(self.run(*line.split()[1:], *more) for line in text.replace(URL, self._url).splitlines())

    def sell(self):
        self.ready()
        return int(self.run("incr", "sold", f"--endpoints={self.endpoints}", f"--timeout={T}"))

    def until_backed_up(self):
        line = f"bucket {self.variables['QUORATE_BUCKET']}: newest backup"
        until(lambda: line in self.run("status", f"--endpoints={self.endpoints}"), "does status show a backup")


@pytest.fixture
def cluster(tmp_path, bucket):
    with closing(Cluster(tmp_path, bucket)) as cluster:
        cluster.start()
        cluster.until_all_say("quorate init")
        cluster.run("init")
        assert cluster.sell() == 1
        yield cluster


def test_policy_allows_what_a_refusal_asks_for():
    [policy] = [json.loads(block.text) for block in blocks(PAGE) if block.language == "json"]
    source = (CHECKOUT / "quorate" / "runtime" / "bucket" / "s3.py").read_text(encoding="utf-8")

    assert {action for each in policy["Statement"] for action in each["Action"]} == {*re.findall(r"s3:\w+", source)}


def test_figures_are_those_of_the_code():
    text = " ".join(PAGE.split())
    count = 30 * 86_400 / backups.INTERVAL_S
    dollars = count * ((2 + 1 / backups.BACKUPS_PER_THINNING) * 0.005 + 0.0004) / 1000
    (_, last), (_, hours), (_, days) = archive.KEPT

    assert f"takes {round(count, -3):,.0f} backups a month" in text
    assert f"${dollars:.2f} a month" in text
    assert f"Above {backups.INTERVAL_S * backups.BYTES_PER_S / 1e6:.0f} MB" in text
    assert f"the last {last}, and the last of each of {hours} hours and {days} days" in text


@pytest.mark.extended
@pytest.mark.contract("M28")
def test_comes_back_after_a_kill_and_goes_back_to_an_earlier_backup(cluster, bucket):
    cluster.replace()
    cluster.ready()
    listed = cluster.follow("Backups")
    assert "intact" in listed
    before_the_mistake = re.findall(r"s3://\S+\.backup", listed)[-1]
    assert cluster.sell() == 2
    cluster.replace()
    cluster.ready()

    cluster.lose_disk()  # which kills
    cluster.start()
    cluster.until_all_say(f"quorate restore {bucket.url}")
    cluster.follow("After a kill", "--yes")
    assert cluster.sell() == 3

    cluster.replace(QUORATE_BUCKET=f"{bucket.url}-2")
    cluster.follow("Go back to an earlier backup", backup=before_the_mistake)
    assert cluster.sell() == 2

    cluster.replace(QUORATE_BUCKET=bucket.url)
    assert cluster.sell() == 4, "the old prefix still has its state"


@pytest.mark.extended
@pytest.mark.contract("M26")
def test_rolling_deploys_change_remove_and_add_a_bucket(cluster, bucket):
    cluster.roll_out(QUORATE_BUCKET=f"{bucket.url}-2")
    cluster.until_backed_up()
    assert cluster.sell() == 2
    cluster.replace()
    assert cluster.sell() == 3

    cluster.roll_out(QUORATE_BUCKET="off")
    bucket.cut_off()
    cluster.stop()
    cluster.start()
    assert cluster.sell() == 4

    bucket.fault = None
    cluster.roll_out(QUORATE_BUCKET=f"{bucket.url}-3")
    cluster.until_backed_up()
    cluster.replace()
    assert cluster.sell() == 5


@pytest.mark.extended
@pytest.mark.contract("M28")
def test_stopped_cluster_with_disks_gives_up_a_bucket_that_does_not_answer(cluster, bucket):
    cluster.stop()
    bucket.cut_off()
    cluster.start()
    cluster.until_all_say("it waits for its bucket")
    members = cluster.members.values()
    for member in members:
        member.signal(signal.SIGTERM)
    assert sorted(member.process.wait(2 * T) for member in members) == [0, 0, 1]  # the leader cannot confirm the mark

    cluster.start(QUORATE_BUCKET="off")
    assert cluster.sell() == 2

    bucket.fault = None
    cluster.roll_out(QUORATE_BUCKET=f"{bucket.url}-2")
    cluster.replace()
    assert cluster.sell() == 3
