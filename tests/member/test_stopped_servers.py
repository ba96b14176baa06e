"""A member notices that a real server has been told to stop, although an open stream keeps that server running."""

import shutil
import signal
import threading
from contextlib import ExitStack, suppress
from pathlib import Path

import httpx
import pytest

from quorate import Member
from quorate.member.sharing.roster import FileRoster
from tests.django_app.projects import Server
from tests.member.members import QUICK, T, configuration_of, free_peers, ready, runtime_of
from tests.member.served_shop import Shop
from tests.support.daemons import CHECKOUT, CLEAN_ENV
from tests.support.waiting import until

pytestmark = pytest.mark.contract("H15")

GUNICORN = "-m gunicorn --no-control-socket --timeout 600 --graceful-timeout 600 --bind 127.0.0.1:{port}"
UVICORN = "-m uvicorn served:asgi --lifespan off --timeout-worker-healthcheck 60 --port {port}"
UWSGI = "-c 'import pyuwsgi; pyuwsgi.run()' --module served:wsgi --master --need-app --http-socket 127.0.0.1:{port}"
GRACEFUL_UWSGI = f"{UWSGI} --hook-master-start 'unix_signal:15 gracefully_kill_them_all'"
SCRIPT = (
    "-c 'import served; from wsgiref.simple_server import make_server; "
    'make_server("127.0.0.1", {port}, served.wsgi).serve_forever()\''
)
SERVERS = {
    "gunicorn, sync": f"{GUNICORN} served:wsgi",
    "gunicorn, gthread": f"{GUNICORN} served:wsgi --threads 4",
    "gunicorn, gevent": f"{GUNICORN} served:wsgi --worker-class gevent",
    "gunicorn, asgi": f"{GUNICORN} served:asgi --worker-class asgi",
    "gunicorn, uvicorn": f"{GUNICORN} served:asgi --worker-class uvicorn.workers.UvicornWorker",
    "gunicorn, workers": f"{GUNICORN} served:wsgi --threads 4 --workers 3",
    "gunicorn, preload": f"{GUNICORN} served:wsgi --preload",
    "uvicorn": UVICORN,
    "uvicorn, workers": f"{UVICORN} --workers 2",
    "granian, wsgi": "-m granian --interface wsgi --port {port} served:wsgi",
    "granian, asgi": "-m granian --interface asginl --port {port} served:asgi",
    "hypercorn": "-m hypercorn --graceful-timeout 600 --bind 127.0.0.1:{port} served:asgi",
    "uwsgi": GRACEFUL_UWSGI,
    "uwsgi, threads": f"{GRACEFUL_UWSGI} --threads 4 --lazy-apps",
    "uwsgi, gevent": f"{GRACEFUL_UWSGI} --gevent 10 --gevent-early-monkey-patch",
    "uwsgi, spooler": f"{GRACEFUL_UWSGI} --spooler spool --spooler-frequency 1",
    "uwsgi, die-on-term": f"{UWSGI} --die-on-term",
    "daphne": "-m daphne --port {port} served:asgi",
    "script": SCRIPT,
}
EXIT_AT_ONCE = ("uwsgi, die-on-term", "daphne", "script")
CUT_STREAMS_OFF = (*EXIT_AT_ONCE, "hypercorn")  # which closes the connection, but lets its handler run on
SPOOLED = """
import uwsgi

def spooler(_):
    role = "guest" if member._lifecycle.settings.is_guest else "member"
    Path(__file__).with_name("spooled").write_text(f"{role} {member.calls.fee(timeout=30)}")
    return uwsgi.SPOOL_OK

uwsgi.spooler = spooler
uwsgi.spool({b"report": b"now"})
"""


def servers(in_ci, without=None):
    marks = {name: () if name == in_ci else pytest.mark.extended for name in SERVERS if name != without}
    return pytest.mark.parametrize("name", [pytest.param(name, marks=marks[name]) for name in marks])


class Site:
    """The member n1, in `served.py`."""

    def __init__(self, folder, cleanup):
        self.folder = folder / "site"
        self.peers = free_peers(1)
        self.settings = dict(QUICK)
        self._cleanup = cleanup
        (self.folder / "spool").mkdir(parents=True)
        shutil.copy(Path(__file__).with_name("served.py"), self.folder)
        self.edit(fee=10)

    def edit(self, fee):
        source = Path(__file__).with_name("served_shop.py").read_text()
        (self.folder / "served_shop.py").write_text(source.replace("FEE = 10", f"FEE = {fee}"))

    def start(self, name):
        peers = ",".join(map("=".join, self.peers.items()))
        settings = self.settings | {"name": "n1", "peers": peers, "data_dir": self.folder / "data"}
        variables = {f"QUORATE_{key.upper()}": str(value) for key, value in settings.items()}
        variables |= {"PYTHONPATH": f"{self.folder}:{CHECKOUT}", "PYTHONDONTWRITEBYTECODE": "1"}
        return Server(SERVERS[name], self.folder, CLEAN_ENV | variables, self._cleanup)

    def owner_pid(self):
        return FileRoster(self.folder / "data").last_owner().pid

    def open_stream(self, server):
        """Return a list that grows by each line of a response."""
        lines = []

        def read():
            with suppress(httpx.HTTPError), server.http.stream("GET", "/") as response:
                for line in response.iter_lines():
                    lines.append(line)  # noqa: PERF402 (the test reads the list meanwhile)

        reader = threading.Thread(target=read, daemon=True)
        reader.start()
        self._cleanup.callback(reader.join)
        self._cleanup.callback(server.kill)
        server.until(lambda: lines, "for the stream")
        return lines

    def seat_beside_a_learner(self, name):
        """Start n1 as the leader of three voters. Return its server, and another member."""
        self.peers = free_peers(4)
        self.settings |= {"replicas": 3, "remove_absent_after_ms": 600_000}  # only a handover moves the seat
        server = self.start(name)
        others = []
        for id in ("n2", "n3", "n4"):
            settings = self.settings | {"name": id, "peers": self.peers, "data_dir": self.folder / id}
            others.append(self._cleanup.enter_context(Member(Shop, wait_ready=False, **settings)))
        other = ready(*others)
        server.get("/fee")
        until(lambda: len(configuration_of(other).members) == 4 and len(configuration_of(other).voters) == 3)
        if "n1" not in configuration_of(other).voters:
            others[-1].close()  # which hands its seat to n1
            others[-1].start()
            ready(*others)
        other.cluster.transfer_leadership("n1", timeout=T)
        return server, other


@pytest.fixture
def site(tmp_path):
    with ExitStack() as cleanup:
        yield Site(tmp_path, cleanup)


def still_serves(server, lines):
    count = len(lines)
    server.until(lambda: len(lines) > count + 1, "for more lines")


@servers(in_ci="uvicorn")
def test_seat_and_leadership_move_at_once_while_the_stream_is_served(site, name):
    server, other = site.seat_beside_a_learner(name)
    lines = site.open_stream(server)

    server.process.terminate()

    until(lambda: set(configuration_of(other).voters) == {"n2", "n3", "n4"}, "for the seat to move")
    until(lambda: runtime_of(other).actor.leader not in (None, "n1"), "for another leader")
    if name not in CUT_STREAMS_OFF:
        still_serves(server, lines)
    assert "Traceback" not in server.log or name == "daphne"  # which reports the stream that it cancels


@servers(in_ci="gunicorn, sync", without="gunicorn, preload")  # whose stream cannot see the master's snapshots
def test_sole_member_finishes_its_job_and_saves_its_state_so_that_a_kill_costs_nothing(site, name):
    server = site.start(name)
    server.get("/mail")
    server.until((site.folder / "began").exists, "for the job")
    lines = site.open_stream(server)

    server.process.terminate()

    until((site.folder / "finished").exists, "for the job to finish")
    if name not in CUT_STREAMS_OFF:
        still_serves(server, lines)
    if name in EXIT_AT_ONCE:
        status = server.wait()
        assert name != "script" or status == -signal.SIGTERM
    else:
        (site.folder / "quiet").touch()
        server.until((site.folder / "saved").exists, "for a snapshot")
    server.kill()
    site.edit(fee=12)
    assert site.start("script").get("/fee").text == "12\n"


@pytest.mark.extended
@pytest.mark.parametrize("fee", [10, pytest.param(12, id="other code")])
def test_reload_moves_the_member_to_the_new_worker_with_its_seat(site, fee):
    server, other = site.seat_beside_a_learner("gunicorn, gthread")
    lines = site.open_stream(server)
    old_owner = site.owner_pid()
    site.edit(fee)

    server.process.send_signal(signal.SIGHUP)

    server.until(lambda: site.owner_pid() != old_owner, "for the new worker to run the member")
    still_serves(server, lines)
    assert "n1" in configuration_of(other).voters


@pytest.mark.extended
def test_reload_of_a_sole_member_deploys_new_code_while_an_old_worker_still_streams(site):
    server = site.start("gunicorn, gthread")
    server.get("/fee")
    lines = site.open_stream(server)
    site.edit(fee=12)

    server.process.send_signal(signal.SIGHUP)

    server.until(lambda: int(lines[-1]) - int(lines[-2:][0]) == 88, "for the old worker to see the new fee")
    assert "ReplayDiffers" not in server.log


@pytest.mark.extended
def test_spooler_of_uwsgi_is_a_guest(site):
    with (site.folder / "served.py").open("a") as source:
        source.write(SPOOLED)
    server = site.start("uwsgi, spooler")

    report = site.folder / "spooled"
    server.until(lambda: report.exists() and report.read_text(), "for the spooler")
    assert report.read_text() == "guest 10"


@pytest.mark.extended
@pytest.mark.parametrize("name", ["uvicorn", "uwsgi, gevent", "uwsgi, die-on-term"])
def test_member_is_closed_although_the_server_skips_exit_handlers(site, name):
    server = site.start(name)
    server.get("/fee")

    server.process.terminate()

    status = server.wait()
    assert name != "uvicorn" or status == -signal.SIGTERM
    assert FileRoster(site.folder / "data").last_owner() is None  # a process that was killed would still be noted
