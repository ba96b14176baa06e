"""User state machines in the simulator: correct ones pass, and bugs are detected and explained."""

import random
import time

import pytest

from quorate import (
    EntryTooLarge,
    OutcomeUnknown,
    ResultNotKept,
    SessionExpired,
    Simulation,
    SimulationFailed,
    StaleRead,
    Unavailable,
)
from quorate.raft.errors import InvalidConfig
from quorate.raft.machines.session_table import NOT_KEPT
from tests.support.seeds import first_violation

SEEDS = range(12)


class Account:
    """Right in every respect; the wrong ones below differ in one."""

    def __init__(self):
        self.balance = 100

    def apply(self, command):
        if command == b"withdraw 10":
            if self.balance < 10:
                return None
            self.balance -= 10
        elif command == b"deposit 10":
            self.balance += 10
        return self.balance

    def read(self, query):
        return self.balance

    def snapshot(self):
        return [str(self.balance).encode()]

    def restore(self, chunks):
        self.balance = int(b"".join(chunks))


def trade(client):
    while True:
        yield client.call(client.rng.pick((b"withdraw 10", b"withdraw 10", b"deposit 10")))
        yield client.sleep(0.05)


def never_negative(account):
    assert account.balance >= 0, f"the balance is {account.balance}"


def simulations(machine, clients=(trade, trade), seeds=SEEDS, **settings):
    for seed in seeds:
        yield Simulation(seed, 3, seconds=8, machine=machine, clients=clients, **settings)


def found(machine, clients=(trade, trade), seeds=range(40), **settings):
    return first_violation(
        lambda seed: Simulation(seed, 3, seconds=8, machine=machine, clients=clients, **settings), seeds
    )


@pytest.mark.long
def test_correct_machine_passes():
    acknowledged = snapshots = 0
    for simulation in simulations(Account, invariant=never_negative, at_end=never_negative):
        snapshots += simulation.run().check().snapshots_installed
        acknowledged += sum(len(process.caller.acknowledged) for process in simulation.processes)
    assert acknowledged > 300
    assert snapshots > 3


@pytest.mark.long
def test_run_is_determined_by_its_seed():
    runs = [[simulation.run() for simulation in simulations(Account, seeds=range(3))] for _ in range(2)]
    assert [run.digest for run in runs[0]] == [run.digest for run in runs[1]]
    assert [run.events for run in runs[0]] == [run.events for run in runs[1]]


def test_broken_invariant_is_reported_with_a_replay_command():
    class Generous(Account):
        def apply(self, command):
            self.balance += -10 if command == b"withdraw 10" else 10
            return self.balance

    with pytest.raises(SimulationFailed) as failed:
        for simulation in simulations(Generous, invariant=never_negative):
            simulation.run().check()

    text = str(failed.value)
    assert "never_negative does not hold on n" in text
    assert "the balance is -10" in text
    assert "machine=Generous, clients=[trade, trade], invariant=never_negative).run()" in text
    assert isinstance(failed.value, AssertionError)
    assert isinstance(failed.value.__cause__, AssertionError)


def test_invariant_or_final_check_may_fail_by_returning_false():
    violation = found(Account, invariant=lambda account: account.balance > 80)
    assert violation.invariant == "invariant"
    violation = found(Account, at_end=lambda account: account.balance == 12345)
    assert violation.invariant == "at_end"


class Forgetful(Account):
    def restore(self, chunks):
        self.balance = 100 if len(list(chunks)) else 0


class Lazy(Account):
    def snapshot(self):
        yield str(self.balance).encode()


class Chancy(Account):
    def apply(self, command):
        return super().apply(command), random.random()


class Clocked(Account):
    def __init__(self):
        super().__init__()
        self.made = time.perf_counter()

    def snapshot(self):
        return [f"{self.balance} {self.made}".encode()]

    def restore(self, chunks):
        balance, made = b"".join(chunks).split()
        self.balance, self.made = int(balance), float(made)


class Impatient(Account):
    def restore(self, chunks):
        self.balance = int(next(iter(chunks)))


class Brittle(Account):
    def apply(self, command):
        if self.balance < 10 and command == b"withdraw 10":
            raise ValueError("too poor")
        return super().apply(command)


class Mute(Account):
    def snapshot(self):
        raise RuntimeError("no snapshot today")


class Late(Account):
    def snapshot(self):
        yield b""
        raise TypeError("no snapshot in the end")


class Numeric(Account):
    def snapshot(self):
        return [self.balance]


@pytest.mark.parametrize(
    ("machine", "told"),
    [
        (Forgetful, "Forgetful.restore does not restore what snapshot saved: n"),
        (Lazy, "returned a snapshot that changed when the next command was applied"),
        (Chancy, "not deterministic: command"),
        (Clocked, "not deterministic: after the same"),
        (Impatient, "Impatient.restore does not restore what snapshot saved: n"),
        (Brittle, "raises ValueError: too poor when it applies b'withdraw 10'"),
        (Mute, "cannot take a snapshot: it raises RuntimeError: no snapshot today"),
        (Late, "cannot take a snapshot: it raises TypeError: no snapshot in the end"),
        (Numeric, "returns a snapshot that is not an iterable of bytes: sequence item 0"),
    ],
    ids=lambda value: getattr(value, "__name__", ""),
)
@pytest.mark.contract("S5")
@pytest.mark.long
def test_machine_contract_violation_is_reported(machine, told):
    violation = found(machine)
    assert violation.invariant == "machine"
    assert machine.__name__ in violation.message
    assert told in violation.message


def test_nondeterminism_report_names_the_members_and_the_command():
    message = found(Chancy).message
    assert " has different results on " in message
    assert "b'" in message


@pytest.mark.long
def test_machine_without_snapshots_can_be_simulated():
    class Diary:
        def __init__(self):
            self.lines = []

        def apply(self, command):
            self.lines.append(command)

    def write(client):
        while True:
            yield client.call(b"line\nwith a break and a \\ and \\n")

    def check(diary):
        assert set(diary.lines) <= {b"line\nwith a break and a \\ and \\n"}

    for simulation in simulations(Diary, [write], range(4), at_end=check):
        assert simulation.run().check().snapshots_installed == 0


@pytest.mark.long
def test_arbitrary_bytes_work_as_commands_and_in_snapshots():
    class Diary:
        def __init__(self):
            self.lines = []

        def apply(self, command):
            self.lines.append(command)
            return command

        def snapshot(self):
            return [line.hex().encode() + b"\n" for line in self.lines]

        def restore(self, chunks):
            self.lines = [bytes.fromhex(line.decode()) for line in b"".join(chunks).split(b"\n")[:-1]]

    def write(client):
        while True:
            line = bytes(client.rng.pick(b"\n\\n @\x00\xff") for _ in range(client.rng.between(0, 6)))
            assert (yield client.call(line)) == line

    assert sum(simulation.run().check().snapshots_installed for simulation in simulations(Diary, [write])) > 0


@pytest.mark.contract("C1")
@pytest.mark.long
def test_calls_take_effect_once_and_return_their_own_results():
    class Tally:
        def __init__(self):
            self.counts = {}

        def apply(self, command):
            self.counts[command] = self.counts.get(command, 0) + 1
            return self.counts[command]

        def snapshot(self):
            return [b"%b %d\n" % item for item in sorted(self.counts.items())]

        def restore(self, chunks):
            pairs = [line.split() for line in b"".join(chunks).splitlines()]
            self.counts = {name: int(count) for name, count in pairs}

    def count(client):
        own = client.name.encode()
        sure = unsure = 0
        while True:
            try:
                told = yield client.call(own)
                sure += 1
            except OutcomeUnknown:
                unsure += 1
            else:
                assert sure <= told <= sure + unsure

    retries = 0
    for simulation in simulations(Tally, [count, count]):
        retries += simulation.run().check().session_retries
    assert retries > 50


@pytest.mark.long
def test_cluster_errors_are_raised_in_the_client_process():
    seen = {}

    def ask(client):
        while True:
            try:
                timeout = client.rng.pick((None, 0.01, 0.2))
                yield client.call(b"deposit 10", timeout=timeout, session=client.rng.happens(0.5))
            except (OutcomeUnknown, Unavailable) as error:
                seen.setdefault(type(error), str(error))
                yield client.sleep(client.rng.pick((0, 0, 1.5)))

    for simulation in simulations(Account, [ask, ask], range(60)):
        simulation.cluster.setting.limits.timeout_ms = 200
        simulation.run().check()
        if len(seen) == 3:
            break

    assert set(seen) == {OutcomeUnknown, Unavailable, SessionExpired}
    assert "s (" in seen[Unavailable]


@pytest.mark.long
def test_clients_can_read_at_every_consistency_level():
    seen = []

    def look(client):
        while True:
            yield client.call(b"withdraw 10")
            strong = yield client.read(None)
            by_lease = yield client.read(None, "lease")
            stale = yield client.read(None, consistency="stale")
            assert strong >= by_lease
            assert isinstance(stale, StaleRead)
            seen.append((by_lease, stale.staleness_s))

    for simulation in simulations(Account, [look]):
        simulation.run().check()
    assert len(seen) > 50
    assert any(age for _, age in seen)
    assert {balance for balance, _ in seen} > {0, 50}


@pytest.mark.system
def test_client_randomness_is_determined_by_the_seed():
    drawn = []

    def draw(client):
        drawn.append((client.rng.between(0, 1 << 30), client.now))
        yield client.sleep(1)
        drawn.append((client.rng.between(0, 1 << 30), client.now))

    for _ in range(2):
        Simulation(3, machine=Account, clients=[draw, draw], seconds=3).run().check()
    assert drawn[:4] == drawn[4:]
    assert len(set(drawn)) == 4


@pytest.mark.extended
def test_process_is_restarted_after_an_uncaught_cluster_error():
    begun = []

    def naive(client):
        begun.append(client.now)
        while True:
            yield client.call(b"deposit 10", timeout=0.05)

    for simulation in simulations(Account, [naive]):
        simulation.run().check()
    assert len(begun) > 2 * len(SEEDS)


@pytest.mark.parametrize(("problem", "is_restarted"), [(NOT_KEPT, True), ("it must be int, not str", False)])
def test_lost_result_fails_the_run_only_if_the_machine_is_to_blame(problem, is_restarted):
    begun = []

    def lose(result):
        raise ResultNotKept(problem)

    def naive(client):
        begun.append(client.now)
        yield client.call(b"deposit 10", convert=lose)

    result = Simulation(1, 1, "none", 3, machine=Account, clients=[naive], second_process=False).run()

    assert (result.violation is None, len(begun) > 1) == (is_restarted, is_restarted)


def _asserts(client):
    yield client.call(b"deposit 10")
    raise AssertionError("the bank is wrong")


def _stumbles(client):
    yield client.sleep(0.1)
    return {}["missing"]


def _forgets_to_yield(client):
    client.call(b"deposit 10")
    yield client.sleep(0.1)


def _forgets_at_the_end(client):
    yield client.sleep(0.1)
    client.call(b"deposit 10")


def _yields_nonsense(client):
    yield 0.1


def _sends_text(client):
    yield client.call("deposit 10")


def _reads_weirdly(client):
    yield client.read(None, "yesterday")


def _clings_to_life(client):
    try:
        while True:
            yield client.sleep(0.1)
    finally:
        yield client.sleep(0.1)


@pytest.mark.parametrize(
    ("process", "told"),
    [
        (_asserts, "_asserts1: the bank is wrong"),
        (_stumbles, "_stumbles1: KeyError: 'missing'"),
        (_forgets_to_yield, "was not yielded, so it was never sent; write `yield client.call(...)`"),
        (_forgets_at_the_end, "was not yielded"),
        (_yields_nonsense, "a process yielded 0.1; it may only yield what client.call"),
        (_sends_text, "InvalidCommand: a command must be a bytes object, not str"),
        (_reads_weirdly, "consistency is 'yesterday'"),
        (_clings_to_life, "generator ignored GeneratorExit"),
    ],
)
def test_exception_in_a_client_process_is_a_violation(process, told):
    violation = Simulation(1, 3, seconds=8, machine=Account, clients=[process]).run().violation
    assert violation.invariant == "client"
    assert told in violation.message


@pytest.mark.system
def test_unencodable_result_raises_result_not_kept():
    class Odd(Account):
        def apply(self, command):
            return object()

    def ask(client):
        with pytest.raises(ResultNotKept):
            yield client.call(b"x")

    for simulation in simulations(Odd, [ask], range(4)):
        simulation.run().check()


def test_oversized_command_raises_in_the_client_process():
    def ask(client):
        with pytest.raises(EntryTooLarge):
            yield client.call(bytes(9 << 20))

    Simulation(1, 3, seconds=4, machine=Account, clients=[ask]).run().check()


@pytest.mark.parametrize(
    ("arguments", "told"),
    [
        ({"machine": Account()}, "the class Account itself"),
        ({"machine": dict}, "machine"),
        ({"clients": trade}, "it must be a list of generator functions"),
        ({"clients": [5]}, "clients is 5; it must be generator functions"),
        ({"clients": [lambda client: None]}, "generator functions with one argument"),
        ({"invariant": 3}, "invariant is 3; it must be a function"),
        ({"nodes": 10}, "nodes is 10; it must be an integer from 1 to 9"),
        ({"seconds": 0}, "seconds is 0"),
        ({"faults": "gremlins"}, "faults is 'gremlins'; it must be 'all', 'none', or some of latency"),
        ({"climate": "tropical"}, "climate is 'tropical'; it must be one of calm"),
        ({"storage": "tape"}, "storage is 'tape'; it must be one of model, real, or None"),
    ],
)
@pytest.mark.system
def test_invalid_arguments_are_named_in_the_error(arguments, told):
    with pytest.raises(InvalidConfig, match=told):
        Simulation(**{"seed": 1, "machine": Account, "clients": [trade], **arguments})


@pytest.mark.long
def test_clients_use_the_key_value_store_by_default():
    from quorate import KeyValue
    from quorate.raft.machines.kv_commands import cas, get

    seen = []

    def race(client):
        result = yield client.call(cas(b"winner", None, client.name.encode()))
        winner = yield client.read(get(b"winner"))
        seen.append((result.outcome, winner.value))

    Simulation(2, clients=[race, race]).run().check()
    assert sorted(outcome for outcome, _ in seen) == ["conflict", "done"]
    assert len({winner for _, winner in seen}) == 1
    assert KeyValue.__name__ in Simulation(2, clients=[race])._user_test.machine_name


def test_shrinking_can_leave_commands_out():
    whole = Simulation(2, 3, "latency,duplicate", seconds=4, machine=Account, clients=[trade])
    whole.run().check()
    calls = [key for key in whole.decisions if key.startswith("call ")]
    kept = [key for key in whole.decisions if key not in calls[1::2]]

    part = Simulation(2, 3, "latency,duplicate", seconds=4, machine=Account, clients=[trade], only=kept)
    part.run().check()

    assert len(calls) > 4
    assert set(part.decisions) <= set(kept)
    assert 0 < len(part.processes[0].caller.acknowledged) < len(whole.processes[0].caller.acknowledged)


@pytest.mark.system
def test_user_machine_trace_can_be_read_but_not_replayed_without_the_machine(tmp_path):
    from quorate.transport_sim.replay.replaying import replay
    from quorate.transport_sim.traces.reading import MalformedTrace, opened
    from quorate.transport_sim.traces.recording import trace_file

    path = tmp_path / "run.ndjson"
    with trace_file(path) as write:
        recorded = Simulation(2, 3, "latency", seconds=4, trace=write, machine=Account, clients=[trade]).run()

    assert recorded.digest == Simulation(2, 3, "latency", seconds=4, machine=Account, clients=[trade]).run().digest
    with opened(path) as trace:
        subjects = [event["subject"] for event in trace.events() if event["event"] == "propose"]
    assert any("withdraw 10" in subject for subject in subjects)
    with pytest.raises(
        MalformedTrace, match="Account is a custom state machine; rerun the test that recorded the trace"
    ):
        replay(path)


def test_failure_report_mentions_that_the_client_process_was_restarted():
    def once(client):
        if client.shared.setdefault("begun", client.now) < client.now:
            raise AssertionError("somebody was here before")
        while True:
            yield client.call(b"deposit 10", timeout=0.05)

    message = found(Account, [once]).message
    assert "once1: somebody was here before (once1 was restarted at " in message
    assert " s, because it did not catch " in message


class Hoarding(Account):
    """Its snapshots lack what it has counted."""

    count = 0

    def apply(self, command):
        self.count += 1
        return super().apply(command), self.count


@pytest.mark.system
def test_incomplete_snapshot_is_suggested_as_a_cause_only_after_a_restore():
    assert "or on something that a snapshot lacks" in found(Hoarding).message
    assert "a snapshot lacks" not in found(Chancy).message


@pytest.mark.parametrize("climate", ["calm", "hostile"])
def test_replay_expression_repeats_a_run_with_an_explicit_fault_profile(climate):
    result = Simulation(1, 3, seconds=1, climate=climate, machine=Account, clients=[trade], second_process=False).run()

    assert result.replay.endswith(f"climate={climate!r}, second_process=False).run()")
    assert eval(result.replay).digest == result.digest
