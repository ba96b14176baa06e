"""Faults on a service with embedded members: python -m tests.faults.service SECONDS SEED FOLDER

Three uvicorn replicas (`replica.py`) run on hosts of their own, under HTTP load. Run this in private namespaces, as
`test_service.py` does. It prints the result as one JSON object, and leaves logs, events and histories in the folder.
"""

import json
import random
import signal
import subprocess
import sys
import time
from collections import Counter
from itertools import product
from pathlib import Path

from quorate.transport_sim.histories import COUNTER, GET, KV, Recorder, check, read_history, write_history
from tests.faults import tenures
from tests.faults.http_load import Worker, request
from tests.faults.judge import CHECK_S
from tests.faults.lan import Lan
from tests.faults.schedule import PAUSE_S
from tests.faults.tenures import ELECTION_TIMEOUT_S, LATE_TICKS, Cut
from tests.support.daemons import quorate
from tests.support.waiting import until

HOSTS = {"n1": "10.77.0.1", "n2": "10.77.0.2", "n3": "10.77.0.3"}
PEER_PORT, HTTP_PORT = 7101, 8000
KINDS = ("kill", "kill_all", "freeze", "partition", "rolling_restart")
CLIENTS = ((0.5, True), (10.0, True), (0.5, False))  # of each replica: the timeout, and whether the client writes
WRITES_PER_FAULT = 100
WITHIN_S = 60.0


class Replica:
    """One uvicorn process at a time, on its own host."""

    def __init__(self, name, folder, lan, secret):
        self.name = name
        self.address = f"{HOSTS[name]}:{HTTP_PORT}"
        self.log = folder / f"{name}.log"
        self.process = None
        self._events = folder / f"{name}.events"
        self._events.write_bytes(b"")
        self._within = lan.within(name)
        self._environment = {
            "QUORATE_NAME": name,
            "QUORATE_PEERS": ",".join(f"{peer}={host}:{PEER_PORT}" for peer, host in HOSTS.items()),
            "QUORATE_DATA_DIR": str(folder / name),
            "QUORATE_SECRET": secret,
            "EVENTS": str(self._events),
        }

    def start(self):
        arguments = ("tests.faults.replica:app", "--host", HOSTS[self.name], "--port", HTTP_PORT, "--no-access-log")
        self._spawn("uvicorn", *arguments)

    def _spawn(self, program, *arguments):
        with open(self.log, "a", encoding="utf-8") as log:
            settings = {"environment": self._environment, "within": self._within, "stdout": log, "stderr": log}
            self.process = quorate(*arguments, program=program, **settings)

    def wait_for_exit(self, *codes):
        until(lambda: self.process.poll() is not None, f"for {self.name} to exit", WITHIN_S)
        assert self.process.returncode in codes, f"{self.name} exited with {self.process.returncode}"

    def stop(self):
        self.process.terminate()
        self.wait_for_exit(0, -signal.SIGTERM)  # uvicorn raises the signal again after its shutdown

    def is_ready(self):
        assert self.process.poll() is None, f"{self.name} exited with {self.process.returncode}"
        return request(self.address, "/ready")[0] == 200

    def jobs(self):
        return tenures.read_jobs(self.name, self._events)

    def running_job(self):
        return next((job for job in self.jobs() if job.pid == self.process.pid and job.end_s > time.monotonic()), None)

    def listening_ports(self):
        tables = Path(f"/proc/{self.process.pid}/net").glob("tcp*")
        rows = [line.split() for table in tables for line in table.read_text(encoding="ascii").splitlines()[1:]]
        return {int(row[1].rpartition(":")[2], 16) for row in rows if row[3] == "0A"}

    def everything(self):
        status, reply = request(self.address, "/everything", {"timeout": 10}, 15)
        return reply["result"] if status == 200 else None


class Service:
    """The replicas, their clients, and a method for each kind of fault."""

    new_replica = Replica

    def __init__(self, seed, folder):
        self.done = Counter()  # the faults that hit a replica whose job was running
        self.cuts = []
        self._chance = random.Random(seed)
        self._seed = seed
        self._folder = folder
        self._lan = Lan(HOSTS)
        secret = quorate("secret", "generate", stdout=subprocess.PIPE).communicate()[0].strip()
        self.replicas = [self.new_replica(name, folder, self._lan, secret) for name in HOSTS]
        self.workers = []

    def run(self, seconds):
        self._start()
        self._inject(KINDS, CLIENTS, seconds)

    def _start(self):
        for replica in self.replicas:
            replica.start()
        self._wait_until_ready()
        for replica in self.replicas:
            assert replica.listening_ports() == {PEER_PORT, HTTP_PORT}, f"{replica.name} has other ports open"

    def _inject(self, kinds, clients, seconds):
        """Inject faults under the load of new clients, until the time is up and every kind has hit a leader."""
        for replica, client in product(self.replicas, clients):
            self.workers.append(Worker(len(self.workers) + 1, replica.address, self._seed, *client))
            self.workers[-1].start()
        end_s = time.monotonic() + seconds
        while (missing := [kind for kind in kinds if not self.done[kind]]) or time.monotonic() < end_s:
            self._wait_for_writes()
            kind = self._chance.choice(missing or kinds)
            leader = until(lambda: self._leader(self.replicas), "for a job to run", WITHIN_S)
            victim = leader if missing or self._chance.random() < 0.7 else self._chance.choice(self.replicas)
            print(f"{time.monotonic():.2f} {kind} of {victim.name}; {leader.name} leads", file=sys.stderr, flush=True)
            job, began_s = victim.running_job(), time.monotonic()
            getattr(self, kind)(victim)
            self.done[kind] += any(job and each.token == job.token and each.end_s > began_s for each in victim.jobs())
            self._wait_until_ready()
        self._wait_for_writes()
        for worker in self.workers:
            worker.stopping.set()
        for worker in self.workers:
            worker.join()

    def kill(self, victim):
        victim.process.kill()
        victim.wait_for_exit(-signal.SIGKILL)
        self._wait_for_writes()
        victim.start()

    def kill_all(self, _):
        for replica in self.replicas:
            replica.process.kill()
        for replica in self.replicas:
            replica.wait_for_exit(-signal.SIGKILL)
            replica.start()

    def freeze(self, victim):
        victim.process.send_signal(signal.SIGSTOP)
        self._carry_on_without(victim)
        victim.process.send_signal(signal.SIGCONT)

    def partition(self, victim):
        """Drop the packets that a replica sends to its peers, those that it receives, or both. Clients reach it."""
        sent = [(victim.name, other) for other in HOSTS if other != victim.name]
        received = [pair[::-1] for pair in sent]
        loss = self._lan.lose(self._chance.choice((sent + received, sent + received, sent, received)))
        deadline_s = self._carry_on_without(victim)

        def is_decided():
            job = victim.running_job()
            return job is None or job.ticks_between(deadline_s, time.monotonic()) > LATE_TICKS

        until(is_decided, f"for the job on {victim.name} to end or be overdue", WITHIN_S)
        assert loss.remove(), "the partition dropped no packet"

    def rolling_restart(self, first):
        for replica in sorted(self.replicas, key=lambda replica: replica is not first):
            replica.stop()
            replica.start()
            self._wait_until_ready()

    def _carry_on_without(self, victim):
        """Wait until the victim's tenure must be over and the others carry on without it. Return that deadline."""
        start_s = time.monotonic()
        time.sleep(ELECTION_TIMEOUT_S)
        others = [replica for replica in self.replicas if replica is not victim]
        until(lambda: self._leader(others), f"for a job to run without {victim.name}", WITHIN_S)
        self._wait_for_writes()
        self.cuts.append(Cut(victim.name, start_s, time.monotonic()))
        return start_s + ELECTION_TIMEOUT_S

    def _leader(self, replicas):
        time.sleep(0.1)  # reading the events is not cheap enough for a tight loop
        running = {job.token: replica for replica in replicas if (job := replica.running_job())}
        return running[max(running)] if running else None

    def _wait_until_ready(self):
        for replica in self.replicas:
            until(replica.is_ready, f"for {replica.name} to be ready", WITHIN_S)

    def _wait_for_writes(self):
        enough = self.acknowledged() + WRITES_PER_FAULT
        time.sleep(self._chance.uniform(*PAUSE_S))
        until(lambda: self.acknowledged() >= enough, "for writes to succeed", WITHIN_S)

    def acknowledged(self):
        return sum(worker.acknowledged for worker in self.workers)

    def check_histories(self, problems):
        """Check the clients' histories, followed by a read of every key at every replica. Return their sizes."""
        final = [until(replica.everything, f"for {replica.name} to answer", WITHIN_S) for replica in self.replicas]
        figures = {}
        for model in (KV, COUNTER):
            operations = [operation for worker in self.workers for operation in worker.recorders[model].operations]
            figures[model] = {"operations": len(operations), "unknown": sum(each.end is None for each in operations)}
            last = Recorder(time.monotonic, model)
            for key in sorted({operation.key for operation in operations}):
                for held in final:
                    last.begin(0, GET, key).end(held.get(key, 0 if model == COUNTER else None))
            path = self._folder / f"{model}.ndjson"
            write_history(path, operations + last.operations)
            verdict = check(read_history(path, model), model, CHECK_S)
            if not verdict.linearizable:
                what = "not linearizable" if verdict.violated else "undecided"
                keys = ", ".join((verdict.violated or verdict.undecided)[:5])
                problems.append(f"C3: the history is {what} for {keys}: quorate sim check {path} --model {model}")
        return figures

    def logged_errors(self):
        for replica in self.replicas:
            for line in replica.log.read_text(encoding="utf-8").splitlines():
                if line.startswith(("ERROR", "CRITICAL")) or "Traceback" in line:
                    yield f"{replica.name} logged: {line}"


def main(seconds, seed, folder, new_service=Service):
    service, problems, histories = new_service(int(seed), Path(folder)), [], {}
    try:
        service.run(float(seconds))
        histories = service.check_histories(problems)
        for replica in service.replicas:
            replica.stop()
    except AssertionError as error:
        problems.append(str(error))
    jobs = [job for replica in service.replicas for job in replica.jobs()]
    problems += [*tenures.misordered(jobs), *tenures.overdue(jobs, service.cuts), *service.logged_errors()]
    problems += [problem for worker in service.workers for problem in worker.problems[:3]]
    figures = {"done": service.done, "jobs": len(jobs), "acknowledged": service.acknowledged(), "histories": histories}
    print(json.dumps({"problems": problems, **figures}))


if __name__ == "__main__":
    main(*sys.argv[1:])
