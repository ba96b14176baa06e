"""`quorate export` and `quorate import`, against a real node."""

import json

import pytest

from quorate import Client, OutcomeUnknown
from quorate.actors.errors import Unavailable
from quorate.client.store.transactions import Transaction
from quorate.raft.machines.kv_commands import MAX_KEY_BYTES, MAX_VALUE_BYTES
from tests.support.shell import Shell
from tests.support.waiting import T

GOOD = '{"key": "a", "value": "1"}\n'
TEXT = GOOD + '\n  \n{"key": "gr\u00fc\u00df", "value": "one\u2028line \U0001f600"}'
STORED = {b"a": b"1", "gr\u00fc\u00df".encode(): "one\u2028line \U0001f600".encode()}


@pytest.fixture
def shell(endpoints):
    return Shell("--endpoints", endpoints[0], "--timeout", "30")


def contents(client):
    return {item.key: item.value for item in client.scan(timeout=T)}


def numbered(count):
    return "".join(json.dumps({"key": f"{number:04}", "value": "v"}) + "\n" for number in range(count))


def test_round_trip_preserves_any_bytes_across_pages_and_batches(shell, client, tmp_path):
    odd = {b"\xff\x00": bytes(range(256)), b"a\r\nb": b"", b"\xef\xbb\xbfmark": "\u00e9".encode()}
    largest = {bytes([first]) * MAX_KEY_BYTES: bytes(MAX_VALUE_BYTES) for first in range(3)}
    shell("import", input=numbered(1100))
    for key, value in (odd | largest).items():
        client.put(key, value, timeout=T)
    before, file = contents(client), tmp_path / "keys.jsonl"

    summary = shell.json("export", str(file))
    client.delete_prefix("", T, allow_empty=True)

    assert summary["count"] == len(before) == 1106
    assert summary["revision"] == summary["last_revision"]
    assert file.read_bytes().isascii()
    assert shell.json("import", str(file)) == {"ok": True, "count": 1106, "skipped": 0}
    assert contents(client) == before


def test_export_to_stdout_has_only_the_items_of_get(shell):
    for key in ("job/1", "job/2", "job0"):
        shell("put", key, "-", input=b"\xff")

    result = shell.run("export", "--prefix", "job/", "--json")

    assert list(map(json.loads, result.stdout.splitlines())) == shell.json("get", "--prefix", "job/")["items"]
    assert json.loads(result.stderr)["count"] == 2
    assert shell("export", "--prefix", "none") == ""


def test_export_reports_changes_between_its_pages(shell, client, monkeypatch):
    shell("import", input=numbered(1001))
    read = Client.range
    monkeypatch.setattr(
        Client, "range", lambda *given, **more: client.put("0000", "new", timeout=T) or read(*given, **more)
    )

    assert "so this is not a snapshot" in shell.run("export").stderr


def test_failed_export_leaves_the_old_file_and_no_other(shell, tmp_path, monkeypatch):
    def unavailable(*given, **more):
        raise Unavailable("no member answered", 1.0, {})

    shell("import", input=numbered(1001))
    file = tmp_path / "out" / "keys.jsonl"
    assert "No such file or directory" in shell("export", str(file), code=2)
    file.parent.mkdir()
    file.write_text("old")
    monkeypatch.setattr(Client, "range", unavailable)

    assert "--force" in shell("export", str(file), code=2)
    assert "no member answered" in shell("export", str(file), "--force", code=3)
    assert [(each, each.read_text()) for each in file.parent.iterdir()] == [(file, "old")]


def test_keys_with_a_lease_are_imported_only_on_request(shell, client):
    client.put("lock", "me", timeout=T, ttl=3600)
    client.put("plain", "1", timeout=T)
    exported = shell("export")
    client.delete_prefix("", T, allow_empty=True)

    assert shell("import", input=exported) == "imported 1 key; skipped 1 key with a lease (see --drop-leases)\n"
    assert contents(client) == {b"plain": b"1"}
    assert shell("import", "--drop-leases", input=exported) == "imported 2 keys\n"
    assert [(item.key, item.lease) for item in client.scan(timeout=T)] == [(b"lock", 0), (b"plain", 0)]


def test_import_reads_files_as_editors_and_shells_save_them(shell, client):
    windows = TEXT.replace("\n", "\r\n")
    for content in (
        TEXT.encode(),
        windows.encode("utf-8-sig"),
        GOOD.encode("utf-8-sig") + TEXT.encode("utf-8-sig"),
    ):
        shell("import", "-", input=content)
        assert contents(client) == STORED, content
        client.delete_prefix("", T, allow_empty=True)


def test_bad_line_is_rejected_by_number_before_anything_is_written(shell, client):
    for line, complaint in (
        (b'{"key": "b", "value": "2"', "invalid JSON at column 26"),
        (b'[{"key": "b", "value": "2"}]', "one object per line"),
        (b"[" * 100_000, "one object per line"),
        (b'{"key": "b"}', 'either "value" or "base64"'),
        (b'{"key": "b", "value": null}', 'either "value" or "base64"'),
        (b'{"key": "b", "key_base64": "Yg==", "value": ""}', 'either "key" or "key_base64"'),
        (b'{"key": "b", "value": 2}', '"value" must be a string'),
        (b'{"key": "b", "base64": "!"}', "not valid base64"),
        (b'{"key": "\\ud800", "value": ""}', "surrogate"),
        (b'{"key": "b", "value": "2", "ttl": 5}', "unknown field 'ttl'"),
        (b'{"key": "b", "value": "2", "lease": "7"}', '"lease" must be an integer'),
        (b'{"key": "b", "value": "2", "key": "c"}', "appears twice"),
        (b'{"key": "", "value": "2"}', "the key is"),
        (b'{"key": "%s", "value": ""}' % (b"k" * (MAX_KEY_BYTES + 1)), "the key is"),
        (b'{"key": "b", "value": "%s"}' % (b"v" * (MAX_VALUE_BYTES + 1)), "the value is"),
        (b'{"key": "caf\xe9", "value": ""}', "not valid UTF-8"),
        (GOOD.encode("utf-16"), "save the file as UTF-8, not as UTF-16"),
        (GOOD.encode("utf-16-le"), "NUL bytes"),
        (b" " * (9 << 20), "more than 8,388,608 bytes"),
    ):
        problem = shell("import", input=numbered(200).encode() + b"\r\n" + line + b"\n" + GOOD.encode(), code=2)
        assert "line 202" in problem, problem
        assert complaint in problem
    assert shell.json("import", "absent.jsonl", code=2)["message"] == "absent.jsonl: No such file or directory"
    assert contents(client) == {}


def test_import_into_a_full_store_says_how_far_it_got(shell, client):
    shell("quota", "set", "30kB")

    result = shell.run("import", "--json", input="\n" + numbered(300))

    assert result.exit_code == 5
    assert "imported 128 of 300 keys, stopping at line 130." in result.stderr
    assert json.loads(result.stdout).items() >= {"error": "StoreFull", "count": 128, "line": 130}.items()
    assert len(contents(client)) == 128


@pytest.mark.parametrize(
    ("batches", "error", "code", "progress"),
    [
        (0, Unavailable("no leader", 1.0, {}), 3, "imported 0 of 300 keys, stopping at line 1."),
        (1, Unavailable("no leader", 1.0, {}), 4, "imported 128 of 300 keys, stopping at line 129."),
        (1, OutcomeUnknown("no answer"), 4, "the outcome of lines 129 to 256 is unknown"),
    ],
)
def test_import_exits_3_only_if_nothing_was_stored(shell, monkeypatch, batches, error, code, progress):
    commits = [Transaction.commit] * batches

    def commit(transaction, timeout):
        if not commits:
            raise error
        return commits.pop()(transaction, timeout)

    monkeypatch.setattr(Transaction, "commit", commit)

    assert progress in shell("import", input=numbered(300), code=code)
