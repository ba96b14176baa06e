"""Simulated clients can wait on their state machine, as real clients do."""

import pytest

from quorate import Simulation


class Mailbox:
    """Letters by number; a query names the first number that is wanted."""

    def __init__(self):
        self.letters = []

    def apply(self, command):
        self.letters.append(command)
        return len(self.letters)

    def watcher(self, query):
        if query is None:
            raise KeyError("which letter?")
        return lambda: self.letters[query:] or None

    def snapshot(self):
        return [letter + b"\n" for letter in self.letters]

    def restore(self, chunks):
        self.letters = b"".join(chunks).split(b"\n")[:-1]


class Vain(Mailbox):
    """Answers only those who have read nothing yet."""

    def watcher(self, query):
        return super().watcher(query) if query == 0 else lambda: None


def write(client):
    number = 0
    while True:
        number += 1
        yield client.call(b"%d" % number)
        yield client.sleep(client.rng.unit() / 2)


def read_all(client):
    """Reads every letter once, in order, whichever member answers."""
    read = client.shared.setdefault("read", [])
    while True:
        letters = yield client.wait(len(read))
        read += letters
        assert read == [b"%d" % number for number in range(1, len(read) + 1)]


def simulate(seed, clients, machine=Mailbox, **settings):
    simulation = Simulation(seed, 3, seconds=5, machine=machine, clients=clients, **settings)
    result = simulation.run()
    return result, simulation.processes[-1].client


@pytest.mark.system
def test_waiting_reader_gets_each_message_exactly_once_under_faults():
    read = crashes = 0
    for seed in range(10):
        result, client = simulate(seed, [write, read_all], faults="crash,latency,drop")
        result.check()
        read += len(client.shared["read"])
        crashes += result.faults["crash"]
    assert crashes > 3
    assert read > 50


@pytest.mark.system
def test_wait_returns_none_on_timeout():
    told = []

    def wait(client):
        begin = client.now
        told.append((yield client.wait(5, timeout=0.5)))
        told.append(client.now - begin)

    simulate(1, [wait], faults="none")[0].check()
    assert told[0] is None
    assert 0.5 <= round(told[1], 6) < 0.6


def test_run_with_waiting_clients_is_deterministic():
    assert simulate(3, [write, read_all])[0] == simulate(3, [write, read_all])[0]


def test_watcher_exception_is_raised_in_the_client():
    def wait(client):
        with pytest.raises(KeyError, match="which letter"):
            yield client.wait(None)
        client.shared["done"] = True

    result, client = simulate(1, [wait])
    result.check()
    assert client.shared["done"]


def test_watcher_that_misses_a_wakeup_is_detected():
    def impatient(client):
        seen = 0
        while True:
            letters = yield client.wait(seen, timeout=2)
            assert letters is not None, "nobody said that there are letters"
            seen += len(letters)

    def busy(client):
        while True:
            yield client.call(b"x")
            yield client.sleep(0.1)

    simulate(1, [busy, impatient], faults="none")[0].check()
    violation = simulate(1, [busy, impatient], Vain, faults="none")[0].violation
    assert "nobody said that there are letters" in violation.message


def test_clients_cannot_wait_without_a_watcher():
    class Deaf:
        def apply(self, command):
            return None

    violation = simulate(1, [read_all], Deaf)[0].violation
    assert "Deaf has no method watcher(query)" in violation.message


@pytest.mark.system
def test_shared_client_state_is_reset_for_each_run():
    seen = []

    def note(client):
        seen.append(dict(client.shared))
        client.shared[client.name] = True
        yield client.sleep(1)

    for seed in range(2):
        simulate(seed, [note, note])[0].check()
    assert [len(shared) for shared in seen] == [0, 1, 0, 1]
