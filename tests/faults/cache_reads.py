"""Cache reads under faults: python -m tests.faults.cache_reads READS SEED FOLDER

Three hosts have two Django processes each (`cache_process.py`), which judge every read that they make. Run this in
private namespaces, as `test_cache_reads.py` does. It prints its figures as JSON, or fails with an assertion.
"""

import json
import random
import signal
import sys
import time
from collections import Counter
from contextlib import contextmanager
from itertools import permutations, product
from pathlib import Path

from tests.faults.cache_process import CALL_TIMEOUTS_S, Board, Role
from tests.faults.cache_tracks import OUTSIDER, SERVERS, TRACKS, tracks_of
from tests.faults.lan import Lan, run
from tests.faults.service import HOSTS, PEER_PORT, WITHIN_S
from tests.support.daemons import quorate
from tests.support.waiting import until

KINDS = (
    *("kill_owner", "kill_attached", "kill_host", "freeze_owner", "freeze_attached", "freeze_host"),
    *("restart_owner", "restart_host", "isolate", "deafen", "cut_link", "isolate_all"),
)
FAULTS = list(product(KINDS, (Role.LEADER, Role.FOLLOWER)))
CLIENT_PORT = 7201
WRITES_PER_FAULT = 100
FAULT_S = 1.5  # at least: longer than a lease, and than most timeouts


class Process:
    """One Django process at a time."""

    def __init__(self, number, host, folder, board, within, environment):
        self.number = number
        self.host = host
        self._folder = folder
        self._board = board
        self._settings = {"within": within, "environment": environment, "program": "tests.faults.cache_process"}

    @property
    def role(self):
        return Role(self._board.roles[self.number])

    @property
    def writes(self):
        return sum(self._board.writes[track.number] for track in tracks_of(self.number))

    @property
    def local_reads(self):
        readers = slice(self.number * len(CALL_TIMEOUTS_S), (self.number + 1) * len(CALL_TIMEOUTS_S))
        return sum(sum(self._board.counts(f"{role.name} local")[readers]) for role in Role)

    def start(self):
        with open(self._folder / f"{self.host}.log", "a", encoding="utf-8") as log:
            self._popen = quorate(self._folder, self.number, stdout=log, stderr=log, **self._settings)

    def send(self, number):
        assert self._popen.poll() is None, f"process {self.number} exited with {self._popen.returncode}"
        self._popen.send_signal(number)

    def wait_for_exit(self, number):
        until(lambda: self._popen.poll() is not None, f"for process {self.number} to exit", WITHIN_S)
        assert self._popen.returncode == -number, f"process {self.number} exited with {self._popen.returncode}"
        self._board.roles[self.number] = Role.STARTING


class Site:
    """The processes, and a method for each kind of fault. Each takes the owner of the host that it hits."""

    def __init__(self, seed, folder):
        self._chance = random.Random(seed)
        self._board = Board(folder)
        self._lan = Lan(HOSTS)
        self._done = Counter()
        self._cut_off_reads = Counter()  # local reads on a host after the fault had hit it, by kind
        shared = {
            "QUORATE_PEERS": ",".join(f"{name}={address}:{PEER_PORT}" for name, address in HOSTS.items()),
            "QUORATE_SECRET": run(sys.executable, "-m", "quorate", "secret", "generate").strip(),
        }
        self._servers = []
        for number, host in enumerate(sorted([*HOSTS] * (SERVERS // len(HOSTS)))):
            own = {"QUORATE_NAME": host, "QUORATE_DATA_DIR": str(folder / host), "QUORATE_GUEST": "0"}
            own["QUORATE_CLIENT_LISTEN"] = f"{HOSTS[host]}:{CLIENT_PORT}"
            self._servers.append(Process(number, host, folder, self._board, self._lan.within(host), shared | own))
        endpoints = ",".join(f"{address}:{CLIENT_PORT}" for address in HOSTS.values())
        guest = shared | {"QUORATE_GUEST": "1", "QUORATE_ENDPOINTS": endpoints}
        self._outsider = Process(OUTSIDER, "outside", folder, self._board, (), guest)

    def run(self, reads):
        """Inject faults until each has hit a leader and a follower, and there have been enough reads."""
        for process in (*self._servers, self._outsider):
            process.start()
        while (missing := self._missing_faults()) or self._count("reads") < reads:
            kind, role = self._chance.choice(missing or FAULTS)
            self._wait_until_healthy()
            owner = self._until(lambda role=role: self._having(role), f"for a {role.name}")
            print(f"{time.monotonic():.3f} {kind} at {owner.host}, a {role.name}", file=sys.stderr, flush=True)
            getattr(self, kind)(owner)
            self._done[kind, role] += 1
        self._wait_until_healthy()

    def _missing_faults(self):
        """On a busy machine, a lease may end before anybody has used it. Such a fault does not count."""
        return [
            (kind, role) for kind, role in FAULTS if not self._done[kind, role] or self._cut_off_reads.get(kind) == 0
        ]

    def figures(self):
        writes = Counter()
        for track in TRACKS:
            writes[type(track).__name__] += self._board.writes[track.number]
        return {
            "reads": self._count("reads"),
            "local share": {
                role.name: round(self._count("local", [role]) / self._count("reads", [role]), 3)
                for role in (Role.ATTACHED, Role.FOLLOWER, Role.LEADER)
            },
            "local reads while cut off": self._cut_off_reads,
            "session reads": sum(self._board.counts("sessions")),
            "failed reads": sum(self._board.counts("failed")),
            "writes": writes,
            "faults": self._done.total(),
        }

    # Faults

    def kill_owner(self, owner):
        self._restart([owner], signal.SIGKILL)

    def kill_attached(self, owner):
        self._restart([self._sibling(owner)], signal.SIGKILL)

    def kill_host(self, owner):
        self._restart([self._sibling(owner), owner], signal.SIGKILL)

    def restart_owner(self, owner):
        self._restart([owner], signal.SIGTERM)

    def restart_host(self, owner):
        self._restart([self._sibling(owner), owner], signal.SIGTERM)

    def freeze_owner(self, owner):
        with self._frozen([owner]), self._counting_reads("freeze_owner", owner):
            self._carry_on_without(owner.host)

    def freeze_attached(self, owner):
        with self._frozen([self._sibling(owner)]):
            self._carry_on_without(owner.host)

    def freeze_host(self, owner):
        with self._frozen([owner, self._sibling(owner)]):
            self._carry_on_without(owner.host)

    def isolate(self, owner):
        pairs = [pair for pair in permutations(HOSTS, 2) if owner.host in pair]
        with self._losing(pairs), self._counting_reads("isolate", owner):
            self._carry_on_without(owner.host)

    def deafen(self, owner):
        with self._losing([(other, owner.host) for other in HOSTS if other != owner.host]):
            self._carry_on_without(owner.host)

    def cut_link(self, owner):
        """Only the leader and one follower cannot reach each other."""
        other = max((each for each in self._servers if each.host != owner.host), key=lambda each: each.role)
        with self._losing(permutations((owner.host, other.host), 2)):
            self._carry_on_without(owner.host)

    def isolate_all(self, _):
        """No entry can remove the values that expire meanwhile."""
        with self._losing(permutations(HOSTS, 2)):
            self._until(lambda: not self._having(Role.LEADER), "for the leader to step down")
            time.sleep(FAULT_S)

    def _restart(self, processes, number):
        for process in processes:
            process.send(number)
        for process in processes:
            process.wait_for_exit(number)
        self._carry_on_without(processes[0].host)
        for process in processes:
            process.start()

    @contextmanager
    def _frozen(self, processes):
        for process in processes:
            process.send(signal.SIGSTOP)
        yield
        for process in processes:
            process.send(signal.SIGCONT)

    @contextmanager
    def _losing(self, pairs):
        loss = self._lan.lose(pairs)
        yield
        assert loss.remove(), "the partition has dropped no packet"

    @contextmanager
    def _counting_reads(self, kind, owner):
        before = self._sibling(owner).local_reads
        yield
        self._cut_off_reads[kind] += self._sibling(owner).local_reads - before

    # Waits

    def _carry_on_without(self, host):
        """Wait until the other hosts have finished writes, which the victim must then not miss."""
        others = [process for process in self._servers if process.host != host]
        enough = sum(process.writes for process in others) + WRITES_PER_FAULT
        time.sleep(FAULT_S)
        self._until(lambda: sum(process.writes for process in others) >= enough, f"for writes without {host}")

    def _wait_until_healthy(self):
        """Wait until every process is ready, writes, and reads locally again."""
        self._until(lambda: all(process.role for process in self._servers), "for all processes to be ready")
        targets = [(process, process.writes + 3, process.local_reads + 200) for process in self._servers]

        def lagging():
            return [each.number for each, writes, reads in targets if each.writes < writes or each.local_reads < reads]

        self._until(lambda: not lagging(), lambda: f"for processes {lagging()} to write, and to read locally")

    def _until(self, condition, what):
        """Wait for a condition, but fail as soon as a process reports a problem."""

        def check():
            result = condition()
            problems = self._board.problems.read_text(encoding="utf-8")
            assert not problems, problems[:2000]
            return result

        return until(check, what, WITHIN_S, pause_s=0.05)

    def _having(self, role):
        found = [process for process in self._servers if process.role is role]
        return self._chance.choice(found) if found else None

    def _sibling(self, process):
        return next(each for each in self._servers if each.host == process.host and each is not process)

    def _count(self, name, roles=Role):
        return sum(sum(self._board.counts(f"{role.name} {name}")) for role in roles)


def main(reads, seed, folder):
    site = Site(seed, Path(folder))
    site.run(int(reads))
    print(json.dumps(site.figures()))


if __name__ == "__main__":
    main(*sys.argv[1:])
