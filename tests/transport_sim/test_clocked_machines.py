"""User machines that keep log time in their state: correct ones pass, and faulty ones are detected."""

import pytest

from quorate import Simulation


class Clocked:
    """Keeps the time that it was last told, also when no command came with it."""

    def __init__(self):
        self.now = self.last = self.count = 0

    def pass_time(self, now_ms):
        self.now = now_ms

    def due_ms(self):
        return None

    def apply(self, command):
        self.last = self.now
        self.count += 1
        return self.last

    def snapshot(self):
        return [b"%d %d %d" % (self.now, self.last, self.count)]

    def restore(self, chunks):
        self.now, self.last, self.count = map(int, b"".join(chunks).split())


class Alarm(Clocked):
    """Rings half a second after each command."""

    def due_ms(self):
        return self.last + 500 if self.last else None

    def pass_time(self, now_ms):
        super().pass_time(now_ms)
        if self.last and now_ms >= self.last + 500:
            self.last = 0


class Forgetful(Clocked):
    def restore(self, chunks):
        super().restore(chunks)
        self.now = 0


class Counting(Clocked):
    """Counts in the class, which all replicas share, how often the time passes."""

    passed = 0

    def pass_time(self, now_ms):
        Counting.passed += 1
        self.now = Counting.passed


def ask(client):
    while True:
        yield client.call(b"x")
        yield client.sleep(0.1)


def runs(machine, seeds):
    for seed in seeds:
        yield Simulation(seed, 3, seconds=5, machine=machine, clients=[ask] * 3).run()


@pytest.mark.parametrize("machine", [Clocked, Alarm])
@pytest.mark.contract("S5")
@pytest.mark.extended
def test_machine_may_keep_log_time_in_its_state(machine):
    results = [result.check() for result in runs(machine, range(25))]
    assert sum(result.snapshots_installed for result in results) > 5


@pytest.mark.parametrize(
    ("machine", "told"),
    [(Forgetful, "Forgetful.restore does not restore what snapshot saved"), (Counting, "Counting is not determin")],
)
@pytest.mark.system
def test_time_that_differs_between_members_is_detected(machine, told):
    violation = next(result.violation for result in runs(machine, range(40)) if result.violation is not None)
    assert violation.invariant == "machine"
    assert told in violation.message
