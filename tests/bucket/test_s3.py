"""`S3Bucket` against a real S3 server, and against the answers that other stores and proxies give."""

import os
import socket
import sys
import threading
import traceback

import gevent
import pytest
from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from quorate.actors.runtime.default_loop import GEVENT
from quorate.actors.runtime.loop import run
from quorate.runtime.bucket import s3
from quorate.runtime.bucket.archive import Archive
from quorate.runtime.bucket.port import BucketError, BucketUnreachable, Conflict
from quorate.runtime.bucket.s3 import S3Bucket
from tests.bucket.server import BUCKET, Reply, error_reply, secret_of
from tests.support import timeouts
from tests.support.daemons import CHECKOUT
from tests.support.waiting import T, until

pytestmark = [pytest.mark.system, pytest.mark.contract("M26")]


@pytest.fixture(autouse=True)
def long_timeouts(monkeypatch):
    """A busy machine must not look like an outage."""
    monkeypatch.setattr(s3, "CONNECT_TIMEOUT_S", T)
    monkeypatch.setattr(s3, "READ_TIMEOUT_S", T)


@pytest.fixture
def store(bucket):
    return S3Bucket(bucket.url, GEVENT)


def failure(request):
    with pytest.raises(BucketError) as raised:
        run(request)
    return raised.value


def failures(store):
    """The errors of all four kinds of request."""
    return [failure(each) for each in (store.get("a"), store.put("a", b"1"), store.sizes(""), store.delete("a"))]


def without_header(request, name):
    """Return a request without a header, and signed again, since the signature covers that."""
    headers = {other: value for other, value in request.headers.items() if other != name}
    changed = AWSRequest(request.method, f"http://{headers['host']}{request.path}", headers, request.body)
    S3SigV4Auth(Credentials("member", secret_of("member")), "s3", "us-east-1").add_auth(changed)
    return request._replace(headers=dict(changed.headers))


def test_objects_are_created_replaced_listed_and_deleted(bucket, store):
    large = os.urandom(9_000_000)  # SeaweedFS splits it
    assert run(store.get("folder/a")) is None

    first = run(store.put("folder/a", b"1"))
    second = run(store.put("folder/a", large, first))
    run(store.put("other", b""))

    assert run(store.get("folder/a")) == (large, second)
    assert run(store.sizes("folder/")) == {"folder/a": len(large)}
    run(store.delete("folder/a"))
    run(store.delete("folder/a"))
    assert bucket.names() == ["other"]


def test_prefix_excludes_longer_ones_and_may_be_empty_or_have_punctuation(bucket, store):
    odd = S3Bucket(f"{bucket.url}(a+b=c)!*'/d", GEVENT)
    run(odd.put("a", b"1"))

    assert run(odd.sizes("")) == {"a": 1} and run(store.sizes("")) == {}
    assert run(S3Bucket(f"s3://{BUCKET}", GEVENT).get(f"{bucket.prefix}(a+b=c)!*'/d/a")).data == b"1"


@pytest.mark.extended
def test_list_has_more_than_one_page(bucket, store):
    names = {f"{number:04}" for number in range(1001)}
    for name in names:
        bucket.write(name, b"")

    assert run(store.sizes("")).keys() == names
    assert len(bucket.requests) == 2


def test_write_whose_condition_fails_changes_nothing(bucket, store):
    first = run(store.put("a", b"1"))
    run(store.put("a", b"2", first))

    for name, version in ("a", None), ("a", first), ("missing", first):
        assert type(failure(store.put(name, b"3", version))) is Conflict
    assert bucket.names() == ["a"] and bucket.read("a") == b"2"


@pytest.mark.parametrize("exists", [False, True], ids=["creators", "updaters"])
@pytest.mark.parametrize("count", [2, pytest.param(4, marks=pytest.mark.extended)])  # each loser waits seconds
def test_one_of_several_racing_writers_wins(bucket, store, exists, count):
    version = run(store.put("a", b"first")) if exists else None
    together = threading.Barrier(count, timeout=T)

    def at_once(request, forward):
        together.wait()
        return forward(request)

    def wins(data):
        try:
            return run(store.put("a", data, version))
        except Conflict:
            return None

    bucket.fault = at_once
    writers = {data: gevent.spawn(wins, data) for data in (b"%d" % number for number in range(count))}

    assert [data for data, writer in writers.items() if writer.get()] == [bucket.read("a")]


def test_lost_reply_is_not_repeated_and_its_write_has_taken_effect(bucket, store):
    bucket.fault = lambda request, forward: forward(request) and None

    assert type(failure(store.put("a", b"1"))) is BucketUnreachable
    assert bucket.read("a") == b"1" and len(bucket.requests) == 1


def test_check_passes_and_leaves_nothing(bucket, store):
    run(Archive(store).check(1))

    assert bucket.names() == []


@pytest.mark.parametrize("header", ["if-match", "if-none-match"])
def test_check_refuses_a_store_that_ignores_a_condition(bucket, store, header):
    bucket.fault = lambda request, forward: forward(without_header(request, header))

    assert "ignores the conditions" in str(failure(Archive(store).check(1)))
    assert bucket.names() == []


@pytest.mark.parametrize(
    ("variables", "text"),
    [
        ({"AWS_ACCESS_KEY_ID": "reader", "AWS_SECRET_ACCESS_KEY": secret_of("reader")}, "denied; allow s3:GetObject"),
        ({"AWS_ACCESS_KEY_ID": "hunter2"}, "does not know the access key"),
        ({"AWS_SECRET_ACCESS_KEY": "hunter2"}, "rejects the signature"),
        ({"AWS_SECRET_ACCESS_KEY": ""}, "no credentials"),
        ({"AWS_ACCESS_KEY_ID": "", "AWS_SECRET_ACCESS_KEY": ""}, "no credentials"),
        ({"AWS_PROFILE": "missing"}, "check AWS_PROFILE"),
        ({"AWS_ENDPOINT_URL": "user:hunter2@127.0.0.1"}, "AWS_ENDPOINT_URL"),
    ],
)
def test_wrong_setting_is_a_lasting_error_with_a_remedy_and_no_secret(bucket, monkeypatch, variables, text):
    for name, value in variables.items():
        monkeypatch.setenv(name, value)

    error = failure(Archive(S3Bucket(bucket.url, GEVENT)).check(1))

    assert type(error) is BucketError and text in str(error)
    assert "hunter2" not in "".join(traceback.format_exception(error))


def test_missing_bucket_is_not_an_unused_prefix(bucket):
    error = failure(Archive(S3Bucket("s3://no-such-bucket/tickets", GEVENT)).read_head())

    assert type(error) is BucketError and "does not exist" in str(error)


def test_refused_connection_is_an_outage_and_the_endpoint_hides_its_password(bucket, monkeypatch):
    with socket.socket() as deaf:
        deaf.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{deaf.getsockname()[1]}"
        monkeypatch.setenv("AWS_ENDPOINT_URL_S3", f"http://user:hunter2@{address}/")
        store = S3Bucket(bucket.url, GEVENT)

        error = failure(store.get("a"))

    assert store.endpoint == f"http://{address}"
    assert type(error) is BucketUnreachable and "hunter2" not in "".join(traceback.format_exception(error))


def test_profile_gives_the_keys_and_is_read_again_after_a_refusal(bucket, monkeypatch, tmp_path):
    def write_profile(secret):
        keys = f"aws_access_key_id = member\naws_secret_access_key = {secret}\n"
        (tmp_path / "config").write_text(f"[profile shop]\n{keys}")

    write_profile("old")
    monkeypatch.setenv("AWS_CONFIG_FILE", str(tmp_path / "config"))
    monkeypatch.setenv("AWS_PROFILE", "shop")
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", "")
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "")
    store = S3Bucket(bucket.url, GEVENT)
    assert "rejects the signature" in str(failure(store.get("a")))

    write_profile(secret_of("member"))

    assert run(store.get("a")) is None


def test_region_comes_from_the_environment_until_the_store_names_another(bucket, store, monkeypatch):
    monkeypatch.setenv("AWS_REGION", "eu-west-1")
    monkeypatch.setenv("AWS_DEFAULT_REGION", "us-west-1")
    regions = []

    def redirect(request, forward):
        regions.append(request.headers["authorization"].split("/")[2])
        if regions[-1] == "eu-north-1":
            return forward(request)
        return error_reply(301, "PermanentRedirect")._replace(headers={"x-amz-bucket-region": "eu-north-1"})

    bucket.fault = redirect
    run(store.put("a", b"1"))

    assert run(store.get("a")).data == b"1"
    assert regions == ["eu-west-1", "eu-north-1", "eu-north-1"]


def test_each_answer_is_classified(bucket, store):
    answers = [
        (None, BucketUnreachable),
        (error_reply(500, "InternalError"), BucketUnreachable),
        (error_reply(503, "SlowDown"), BucketUnreachable),
        (error_reply(400, "RequestTimeout"), BucketUnreachable),
        (Reply(429, {}), BucketUnreachable),
        (Reply(502, {}, b"<html><body>Bad Gateway</body></html>"), BucketUnreachable),
        (Reply(404, {}), BucketUnreachable),
        (Reply(404, {}, b"404 page not found"), BucketUnreachable),
        (error_reply(404, "NotFound"), BucketUnreachable),
        (error_reply(501, "NotImplemented"), BucketError),
    ]
    for reply, kind in answers:
        bucket.fault = lambda request, forward, reply=reply: reply
        assert [type(error) for error in failures(store)] == [kind] * 4, reply


def test_each_way_to_report_a_conflict_is_understood(bucket, store):
    for status, code in (412, "PreconditionFailed"), (409, "ConditionalRequestConflict"), (404, "NoSuchKey"):
        reply = error_reply(status, code)
        bucket.fault = lambda request, forward, reply=reply: reply
        assert type(failure(store.put("a", b"1", '"version"'))) is Conflict, code


def test_web_page_is_no_object_no_list_and_no_receipt(bucket, store):
    bucket.fault = lambda request, forward: Reply(200, {}, b"<html><body>Welcome</body></html>")

    for request in store.get("a"), store.sizes(""), store.put("a", b"1"):
        assert "not that of an S3 store" in str(failure(request))


def test_truncated_body_is_an_outage(bucket, store):
    def truncate(request, forward):
        reply = forward(request)
        return Reply(reply.status, {**reply.headers, "connection": "close"}, reply.body[:-1])

    bucket.write("a", b"whole")
    bucket.fault = truncate

    assert type(failure(store.get("a"))) is type(failure(store.sizes(""))) is BucketUnreachable


@pytest.mark.parametrize("limit", ["READ_TIMEOUT_S", "REQUEST_TIMEOUT_S"])
def test_silence_ends_at_a_time_limit(bucket, store, monkeypatch, limit):
    monkeypatch.setattr(s3, limit, 0.2)
    bucket.hang()

    with gevent.Timeout(T / 2):
        assert type(failure(store.get("a"))) is BucketUnreachable


def test_cancelled_request_does_not_hold_up_the_next(bucket, store):
    bucket.write("a", b"1")
    released = threading.Event()
    bucket.fault = lambda request, forward: forward(request) if request.method == "GET" else released.wait(T) and None
    writer = gevent.spawn(lambda: run(store.put("b", b"2")))
    until(lambda: bucket.requests)

    writer.kill()

    with gevent.Timeout(T / 2):
        assert run(store.get("a")).data == b"1"
    released.set()


HOST = """
import os, sys
if sys.argv[1] == "patched":
    from gevent import monkey
    monkey.patch_all()
import gevent
import quorate.actors.runtime.affinity  # as in a member, so that a child does not take its parent's wake-ups
from quorate.actors.runtime.default_loop import GEVENT
from quorate.actors.runtime.loop import run
from quorate.runtime.bucket import s3

def use(name):
    run(store.put(name, name.encode()))
    assert run(store.get(name)).data == name.encode()

s3.CONNECT_TIMEOUT_S = s3.READ_TIMEOUT_S = 30
store = s3.S3Bucket(os.environ["QUORATE_BUCKET"], GEVENT)
gevent.joinall([gevent.spawn(use, name) for name in "ab"], raise_error=True)
child = os.fork()
if child == 0:
    use("child")
    os._exit(0)
use("parent")
assert os.waitpid(child, 0)[1] == 0
before = len(os.listdir("/proc/self/fd")), len(os.listdir("/proc/self/task"))
for _ in range(20):
    run(store.get("a"))
after = len(os.listdir("/proc/self/fd")), len(os.listdir("/proc/self/task"))
assert after[0] < before[0] + 10 and after[1] < before[1] + 10, (before, after)
"""


@pytest.mark.linux
@pytest.mark.parametrize("host", ["plain", "patched"])
def test_works_after_a_fork_and_under_monkey_patching_and_leaks_nothing(bucket, host):
    variables = {**os.environ, **bucket.environment(), "PYTHONPATH": str(CHECKOUT)}
    variables["AWS_ENDPOINT_URL"] = bucket.endpoint.replace("127.0.0.1", "localhost")  # gevent resolves in threads

    done = timeouts.run([sys.executable, "-W", "ignore::DeprecationWarning", "-c", HOST, host], T, variables)

    assert (done.returncode, done.stderr) == (0, "")
    assert bucket.names() == ["a", "b", "child", "parent"]
