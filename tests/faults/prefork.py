"""Faults on a service whose workers share their members: python -m tests.faults.prefork SECONDS SEED FOLDER

Like `service.py`, but each of the three hosts runs gunicorn with four workers (`wsgi.py`). The first part of the run
has only reloads and recycled workers, and must fail no request.
"""

import os
import signal
import sys
import time
from contextlib import suppress
from pathlib import Path

from tests.faults.http_load import request
from tests.faults.service import WITHIN_S, Replica, Service, main
from tests.faults.tenures import ELECTION_TIMEOUT_S
from tests.support.waiting import until

WORKERS = 4
CLEAN_KINDS = ("reload", "recycle")
KINDS = (*CLEAN_KINDS, "kill_owner", "kill_attached", "freeze_owner", "freeze_attached", "partition")
CLEAN_SHARE = 0.25  # of the run's time
# Of each host: the timeout, whether the client writes, and its longest pause.
PATIENT_CLIENTS = ((WITHIN_S, True, 0.25),) * 2
CLIENTS = ((0.5, True, 0.25), (10.0, True, 0.25), (0.5, False, 0.5))
OPTIONS = f"--workers {WORKERS} --max-requests 200 --max-requests-jitter 400 --timeout 0 --no-control-socket"
RELEASE = """
from quorate import command
from tests.faults.ledger import Ledger

class Release(Ledger):
    pass
"""
ADDITION = """
    @command
    def added_{number}(self) -> int:
        return {number}
"""


class Host(Replica):
    """A gunicorn master and its workers."""

    def __init__(self, name, folder, lan, secret):
        super().__init__(name, folder, lan, secret)
        self._releases = 0
        self._code = folder / f"{name}.code"
        self._code.mkdir()
        (self._code / "release.py").write_text(RELEASE, encoding="utf-8")

    def start(self):
        self._spawn("gunicorn", *OPTIONS.split(), "--bind", self.address, "--chdir", self._code, "tests.faults.wsgi")

    def edit_class(self):
        self._releases += 1
        with open(self._code / "release.py", "a", encoding="utf-8") as source:
            source.write(ADDITION.format(number=self._releases))

    def pids(self):
        assert self.process.poll() is None, f"{self.name} exited with {self.process.returncode}"
        return {pid for pid in map(int, filter(str.isdigit, os.listdir("/proc"))) if parent_of(pid) == self.process.pid}

    def owner(self):
        """Return the worker that has locked the data directory, if any."""
        locks = [line.split() for line in Path("/proc/locks").read_text(encoding="ascii").splitlines()]
        inode = self._code.with_name(self.name).stat().st_ino  # every worker locks a file inside it
        pids = {int(lock[4]) for lock in locks if lock[1] == "FLOCK" and lock[5].endswith(f":{inode}")}
        return min(self.pids() & pids, default=None)

    def is_ready(self):
        time.sleep(0.1)  # each request brings a worker closer to being recycled
        started = [(self._code / f"{pid}.started").exists() for pid in self.pids()]
        return started == [True] * WORKERS and super().is_ready()

    def running_job(self):
        pids = self.pids()
        return next((job for job in reversed(self.jobs()) if job.pid in pids and job.end_s > time.monotonic()), None)


class PreforkService(Service):
    new_replica = Host

    def run(self, seconds):
        self._start()
        self._inject(CLEAN_KINDS, PATIENT_CLIENTS, CLEAN_SHARE * seconds)
        for client in self.workers:
            client.problems += [f"without any fault, {failure}" for failure in client.failures]
        self._inject(KINDS, CLIENTS, (1 - CLEAN_SHARE) * seconds)
        self._wait_until_ready()

    def reload(self, host):
        old = host.pids()
        host.edit_class()
        host.process.send_signal(signal.SIGHUP)
        until(lambda: not old & host.pids(), f"for the old workers of {host.name} to exit", WITHIN_S, pause_s=0.1)

    def recycle(self, host):
        """Send requests until the owner has had its `--max-requests`."""
        owner = self._owner(host)

        def is_recycled():
            for _ in range(20):
                status, _ = request(host.address, "/ready", timeout_s=WITHIN_S)
                assert status, f"{host.name} dropped a request while it recycled its workers"
            return owner not in host.pids()

        until(is_recycled, f"for the owner on {host.name} to be recycled", 2 * WITHIN_S, pause_s=0.01)

    def kill_owner(self, host):
        self._kill(host, self._owner(host))

    def kill_attached(self, host):
        self._kill(host, self._attached(host))

    def freeze_owner(self, host):
        self._freeze(host, self._owner(host))

    def freeze_attached(self, host):
        self._freeze(host, self._attached(host))

    def _kill(self, host, pid):
        send(pid, signal.SIGKILL)
        until(lambda: pid not in host.pids(), f"for worker {pid} to die", WITHIN_S, pause_s=0.1)

    def _freeze(self, host, pid):
        def job_runs_elsewhere():
            return any((job := each.running_job()) and job.pid != pid for each in self.replicas)

        send(pid, signal.SIGSTOP)
        time.sleep(ELECTION_TIMEOUT_S)
        if host.owner() == pid:  # only certain now, since a worker can be recycled at any moment
            self._carry_on_without(host)
        else:
            until(job_runs_elsewhere, f"for a job to run without worker {pid}", WITHIN_S, pause_s=0.2)
            until(host.everything, f"for {host.name} to answer without worker {pid}", WITHIN_S)
        send(pid, signal.SIGCONT)

    def _owner(self, host):
        return until(host.owner, f"for {host.name} to have an owner", WITHIN_S)

    def _attached(self, host):
        """Return an attached worker: the one that runs the job, if there is one."""
        pids = until(lambda: host.pids() - {host.owner()}, f"for {host.name} to have workers", WITHIN_S)
        job = host.running_job()
        return job.pid if job and job.pid in pids else self._chance.choice(sorted(pids))


def parent_of(pid):
    with suppress(OSError):
        return int(Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()[1])
    return None


def send(pid, number):
    with suppress(ProcessLookupError):  # it has just been recycled
        os.kill(pid, number)


if __name__ == "__main__":
    main(*sys.argv[1:], new_service=PreforkService)
