"""`quorate backups`, and the commands that take a backup from a bucket, against a real S3 server."""

import io
import json
import sys
import time
from dataclasses import replace

import pytest
from click.testing import CliRunner

from quorate import LocalCluster
from quorate.cli.main import cli
from quorate.runtime.bucket.head import Copy, Head
from tests.cli.services import service

__all__ = ["service"]

pytestmark = [pytest.mark.system, pytest.mark.contract("M26")]

ROOT, EARLIER_ROOT = 7, 2**64 - 1
DAY_MS = 86_400_000


def run(*arguments, **variables):
    arguments = list(map(str, arguments))
    return CliRunner().invoke(cli, arguments, env={"QUORATE_BUCKET": None, **variables}, catch_exceptions=False)


def color_in(source):
    [item] = json.loads(run("state", source).stdout)["store"]["items"]
    return item["value"]


@pytest.fixture(scope="module")
def files():
    """Backups of a store, by the color in it."""
    files = {}
    with LocalCluster(1) as store:
        for color in ("red", "green", "blue"):
            store.put("color", color)
            store.cluster.backup(file := io.BytesIO())
            files[color] = file.getvalue()
    return files


class History:
    """Red is from an earlier cluster, the head names green, and the upload of blue has not been followed by a head."""

    def __init__(self, bucket, files):
        now_ms = round(1000 * time.time())
        self.copies = {
            "red": Copy(EARLIER_ROOT, now_ms - 2 * DAY_MS, 5000, len(files["red"])),
            "green": Copy(ROOT, now_ms - DAY_MS, 10, len(files["green"])),
            "blue": Copy(ROOT, now_ms, 20, len(files["blue"])),
        }
        self.urls = {color: f"{bucket.url}/{copy.name}" for color, copy in self.copies.items()}
        self.head = Head(cluster=8, root=ROOT, charter=9, index=10, backup=self.copies["green"])
        for color, copy in self.copies.items():
            bucket.write(copy.name, files[color])
        bucket.write("backups/notes.txt", b"not a backup")
        bucket.write("head.json", self.head.encode())


@pytest.fixture
def history(bucket, files):
    return History(bucket, files)


def test_list_stars_the_backup_that_the_head_names(bucket, history):
    result = run("backups", **bucket.environment("reader"))

    heading, *rows = result.stdout.splitlines()
    assert result.exit_code == 0
    assert heading.split() == ["time", "age", "size", "entry", "cluster", "URL"]
    assert [row.split()[-1] for row in rows] == list(history.urls.values())
    assert [row[0] for row in rows] == [" ", "*", " "]
    assert "2 days, 0:0" in rows[0] and rows[0].split()[-3:-1] == ["5,000", str(EARLIER_ROOT)]
    assert "is not complete" in result.stderr


def test_list_as_json_says_which_backup_is_complete(bucket, history):
    bucket.write("head.json", replace(history.head, is_complete=True).encode())
    bucket.write("backups/0000000000000007/20200102T030405.678Z-3.backup", b"12345")

    oldest, *others = json.loads(run("backups", f"{bucket.url}/", "--json").stdout)["backups"]

    assert oldest.pop("age_s") == pytest.approx(time.time() - 1_577_934_245.678, abs=600)
    assert oldest == {
        "time": "2020-01-02T03:04:05Z",
        "bytes": 5,
        "index": 3,
        "cluster": ROOT,
        "url": f"{bucket.url}/backups/0000000000000007/20200102T030405.678Z-3.backup",
        "newest": False,
        "complete": False,
    }
    assert [(each["newest"], each["complete"]) for each in others] == [(False, False), (True, True), (False, False)]


def test_prefix_means_the_backup_that_the_head_names_and_a_url_means_any(bucket, history):
    verified = run("verify", bucket.url, "--json", **bucket.environment("reader"))

    assert json.loads(verified.stdout)["file"] == history.urls["green"]
    assert "1 day, 0:0" in verified.stderr and "is not complete" in verified.stderr
    assert run("verify", history.urls["red"]).stderr.startswith(f"{history.urls['red']}: intact")
    assert [color_in(url) for url in (bucket.url, *history.urls.values())] == ["green", "red", "green", "blue"]
    assert {method for method, _ in bucket.requests} == {"GET"}


def test_restore_writes_directories(bucket, history, tmp_path):
    assert run("restore", bucket.url, tmp_path / "new", "--members", "n1").exit_code == 0

    assert color_in(tmp_path / "new/n1") == "green"


@pytest.mark.linux
@pytest.mark.extended
def test_restore_starts_waiting_replicas(bucket, history, service):
    service.variables["QUORATE_REPLICAS"] = "1"
    service.start("a")

    service.ok("restore", history.urls["red"], "--yes", **bucket.environment("reader"))

    assert service.ok("get", "color") == "red"


@pytest.mark.parametrize("head", [b"{", None], ids=["damaged", "missing"])
def test_backups_can_be_listed_and_used_without_the_head(bucket, history, head):
    if head is None:
        bucket.delete("head.json")
    else:
        bucket.write("head.json", head)

    listed, as_json, verified = (
        run("backups", bucket.url),
        run("backups", bucket.url, "--json"),
        run("verify", bucket.url),
    )

    assert (listed.exit_code, as_json.exit_code, verified.exit_code) == (1, 1, 1)
    assert all(url in listed.stdout for url in history.urls.values()) and "head.json" in listed.stderr
    assert [each["newest"] for each in json.loads(as_json.stdout)["backups"]] == [False] * 3
    assert f"run `quorate backups {bucket.url}`" in verified.stderr
    assert color_in(history.urls["blue"]) == "blue"


def test_damaged_or_missing_backup_is_named_and_no_other_is_taken(bucket, history, files, tmp_path):
    name = history.copies["green"].name
    bucket.write(name, files["green"][:-1])
    damaged = run("restore", bucket.url, tmp_path / "new", "--members", "n1")
    bucket.delete(name)
    missing, listed = run("verify", bucket.url), run("backups", bucket.url)

    assert damaged.exit_code == 1 and f"{history.urls['green']} is damaged" in damaged.stderr
    assert not (tmp_path / "new").exists()
    assert missing.exit_code == 2 and f"{name} is missing" in missing.stderr
    assert listed.exit_code == 1 and f"{name}, is missing" in listed.stderr


def test_prefix_without_a_backup_says_whether_it_is_used(bucket):
    unused = run("backups", bucket.url), run("verify", bucket.url)
    bucket.write("head.json", Head(cluster=8, root=ROOT, charter=9).encode())
    claimed = run("backups", bucket.url), run("verify", bucket.url)

    assert [result.exit_code for result in (*unused, *claimed)] == [0, 2, 0, 2]
    assert all("o cluster has used" in result.stderr for result in unused)
    assert all("has no backup yet" in result.stderr for result in claimed)


@pytest.mark.parametrize("command", ["backups", "verify"])
def test_refusal_and_outage_have_their_own_exit_codes(bucket, command):
    refused = run(command, "s3://no-such-bucket/tickets")
    bucket.cut_off()
    unreachable = run(command, bucket.url, "--json")

    assert refused.exit_code == 2 and "s3://no-such-bucket/tickets: it does not exist" in refused.stderr
    assert unreachable.exit_code == 3 and json.loads(unreachable.stdout)["error"] == "BucketUnreachable"


@pytest.mark.parametrize("url", ["s3://", "s3://key:hunter2@host/bucket", "s3://bucket//tickets", "s3://b/../x"])
@pytest.mark.parametrize("command", ["backups", "verify"])
def test_malformed_url_is_refused_without_being_quoted(bucket, command, url):
    result = run(command, url)

    assert result.exit_code == 2 and "must be s3://BUCKET/PREFIX" in result.stderr
    assert "hunter2" not in result.output and not bucket.requests


def test_list_needs_a_url():
    for result in run("backups"), run("backups", QUORATE_BUCKET="off"):
        assert result.exit_code == 2 and "or set QUORATE_BUCKET" in result.stderr


def test_missing_library_names_the_extra(bucket, monkeypatch):
    monkeypatch.delitem(sys.modules, "quorate.runtime.bucket.s3", raising=False)
    monkeypatch.setitem(sys.modules, "botocore", None)

    result = run("backups", bucket.url)

    assert result.exit_code == 2 and "pip install 'quorate-raft[bucket]'" in result.stderr
