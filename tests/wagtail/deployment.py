"""Runs PostgreSQL and the replicas of `site/`, with the programs that `tests/wagtail/fetch` has installed."""

import os
import pwd
import secrets
import shutil
import signal
import subprocess
from contextlib import contextmanager, suppress
from pathlib import Path
from tempfile import TemporaryDirectory

import httpx

from tests.support import timeouts
from tests.support.daemons import CHECKOUT, CLEAN_ENV, free_ports
from tests.support.programs import unavailable
from tests.support.waiting import until

IS_ROOT = os.geteuid() == 0
FETCHED = Path("/opt/quorate-wagtail") if IS_ROOT else CHECKOUT / ".wagtail"
BIN = FETCHED / "bin"
NAMES = ("n1", "n2", "n3")
WITHIN_S = 300


def require_wagtail():
    if not (FETCHED / "fetched").exists():
        unavailable("Wagtail is not installed: run tests/wagtail/fetch")


@contextmanager
def postgres():
    """Run a server, and yield the variables with which clients reach it. It refuses root, who runs it as `nobody`."""
    (port,) = free_ports(1)
    password = secrets.token_hex(16)
    with TemporaryDirectory(prefix="quorate-wagtail-") as folder:  # only its owner can enter `tmp_path`
        options = {"cwd": folder, "env": {"PGDATA": f"{folder}/data"}}
        if IS_ROOT:
            nobody = pwd.getpwnam("nobody")
            os.chown(folder, nobody.pw_uid, nobody.pw_gid)
            options |= {"user": nobody.pw_uid, "group": nobody.pw_gid, "extra_groups": []}
        Path(folder, "password").write_text(password)
        Path(folder, "password").chmod(0o644)
        account = ["--username=postgres", "--pwfile=password", "--auth=scram-sha-256"]
        subprocess.run([BIN / "initdb", "--no-sync", "--locale=C", "--encoding=UTF8", *account], check=True, **options)
        address = ["-h", "127.0.0.1", "-p", str(port)]
        with subprocess.Popen([BIN / "postgres", *address, "-F", "-k", ""], **options) as server:
            try:
                is_ready = [BIN / "pg_isready", "--quiet", *address]
                until(lambda: subprocess.run(is_ready).returncode == 0, "for PostgreSQL", WITHIN_S, pause_s=0.2)
                names = {"PGUSER": "postgres", "PGDATABASE": "postgres"}
                yield {"PGHOST": "127.0.0.1", "PGPORT": str(port), "PGPASSWORD": password, **names}
            finally:
                server.send_signal(signal.SIGQUIT)  # unlike SIGKILL, this releases the shared memory


def replicas_in(folder, database):
    """Return three replicas of a copy of the site, which have not started."""
    site = shutil.copytree(Path(__file__).with_name("site"), folder / "site")
    peers = ",".join(f"{name}=127.0.0.1:{port}" for name, port in zip(NAMES, free_ports(3), strict=True))
    variables = CLEAN_ENV | database | {"PYTHONPATH": str(CHECKOUT), "DJANGO_SETTINGS_MODULE": "settings"}
    variables |= {"QUORATE_PEERS": peers, "QUORATE_SECRET": secrets.token_hex(32)}
    return [Replica(name, site, variables) for name in NAMES]


class Replica:
    """One host: a gunicorn with two workers."""

    def __init__(self, name, site, variables):
        (port,) = free_ports(1)
        self.address = f"127.0.0.1:{port}"
        self.log = site.parent / f"{name}.log"
        self._site = site
        self._variables = variables | {"QUORATE_NAME": name, "QUORATE_DATA_DIR": str(site.parent / name)}
        self._process = None

    def manage(self, *arguments):
        done = timeouts.run([BIN / "python", "-m", "django", *arguments], WITHIN_S, self._variables, self._site)
        assert done.returncode == 0, done.stdout + done.stderr

    def start(self):
        command = [BIN / "python", "-m", "gunicorn", "--workers=2", f"--timeout={WITHIN_S}", "--no-control-socket"]
        with self.log.open("a") as log:
            self._process = subprocess.Popen(
                [*command, "--bind", self.address, "wsgi"],
                cwd=self._site,
                env=self._variables,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                process_group=0,
            )

    def wait_until_ready(self):
        def is_ready():
            assert self._process.poll() is None, "gunicorn has exited"
            with suppress(httpx.TransportError):
                return self.get("/quorate/readyz").is_success

        until(is_ready, f"for {self.log.stem} to be ready", WITHIN_S, pause_s=0.2)

    def get(self, path):
        return httpx.get(f"http://{self.address}{path}", timeout=WITHIN_S, trust_env=False)

    def stop(self):
        self._process.terminate()
        assert self._process.wait(WITHIN_S) == 0

    def kill(self):
        if self._process is not None:
            with suppress(ProcessLookupError):
                os.killpg(self._process.pid, signal.SIGKILL)
            self._process.wait()
            self._process = None
