"""One seeded case: a random machine, random edits and random deploys on a simulated cluster (contract T4, T5, M16).

python -m tests.deploys.cases FIRST_SEED COUNT
"""

import sys
import traceback
from collections import Counter
from contextlib import suppress
from dataclasses import replace

from quorate import NeedsVersion, UnknownCommand
from quorate.actors.errors import ReplayDiffers, SchemaDiffers
from quorate.raft.errors import StateDiffers
from quorate.raft.machines.state_digest import EVERY_MS
from quorate.transport_sim.world.application import Application
from quorate.transport_sim.world.machine import SnapshotMachine
from quorate.transport_sim.world.rng import RandomSource
from quorate.typed.snapshots import UnreadableField
from tests.deploys.designs import ALARM_MS
from tests.deploys.edits import BEHAVIOUR, DECLARED, SAFE, UNDECLARED, Edit, Editor
from tests.deploys.model import Call, Model, by_id
from tests.support.scenario import Scenario

CLEAN, KILLED, POWER_LOSS = "clean", "killed", "power loss"
TIMEOUT_MS = 300
PROMPT_MS = 5_000


class Releases(Application):
    """Starts each host with the class that was deployed to it, and records every answer."""

    def __init__(self, first):
        super().__init__(first)
        self.follows_levels = True
        self.classes, self.answers = {}, {}

    def machine(self, owner=None, **_):
        if owner is None:
            return SnapshotMachine()  # the checkers need only the commands
        self._makes = (self.classes.get(owner, type(self.example)),)
        machine = super().machine(owner, agrees=False)
        apply = machine.apply

        def record(command):
            answer = apply(command)
            self.answers.setdefault(len(machine.commands), (command, answer))
            return answer

        machine.apply = record
        return machine


class Case:
    """Runs one case. `seen` counts what has happened, to show that the cases reach everything."""

    def __init__(self, seed):
        self.rng = rng = RandomSource(seed).fork("deploys")
        self.seen = Counter()
        self.editor = Editor(rng)
        self.design = self.editor.first_design()
        self.designs = {self.design: self.design.compiled()}  # those that members run now
        self.model = Model(self.design)
        self.ids = ["n1", "n2", "n3"][: rng.pick((1, 3, 3))]
        self.releases = Releases(self.designs[self.design]["Ledger"])
        self.is_old = rng.happens(0.2)
        self.cluster = Scenario(
            len(self.ids),
            seed=seed,
            machine=self.releases,
            programs=dict.fromkeys(self.ids, 5) if self.is_old else None,
            compare_ms=EVERY_MS,
            election_timeout_ms=TIMEOUT_MS,
            heartbeat_interval_ms=TIMEOUT_MS // 3,
            snapshot_entries=rng.pick((7, 10_000)),
            snapshot_tail_entries=rng.pick((0, 1000)),
        )
        self.cluster._cluster.world.broke = self._stopped
        self.has_schema = False
        self.refusals = {}
        self.unanswered = []

    def run(self):
        with self.cluster as cluster:
            self._wait(lambda: all(map(self._is_ready, self.ids)))
            self._work()
            if self.is_old:
                self._upgrade_quorate()
            assert not self._wait(lambda: all(self._schema(id).is_settled for id in self.ids)), self.refusals
            self.has_schema = True
            previous = None
            for _ in range(self.rng.between(1, 4)):
                before = self.design
                if previous is not None and self.rng.happens(0.5):
                    name, edit = "rollback", self._rollback(previous)
                else:
                    name, edit = self.editor.edit(before)
                is_deployed = self._deploy(name, edit)
                if self.refusals:
                    cluster.abandon()
                    return self.seen
                previous = (
                    before if is_deployed and edit.kind == SAFE and before.version == edit.design.version else None
                )
                if previous is None or self.rng.happens(0.5):
                    self._work()
                if self.rng.happens(0.5):
                    self._check()
            self._check()
            if len(self.ids) > 1 and self.rng.happens(0.2):
                self._diverge()
                cluster.abandon()
        return self.seen

    # Calls

    def _work(self):
        for _ in range(self.rng.between(1, 6)):
            self._call()

    def _call(self, waits=True):
        """Make a random call with the class of any member, as the client does."""
        rng = self.rng
        design, names = rng.pick(list(self.designs.items()))

        def value(part):
            return part.default if part.default is not None and rng.happens(0.5) else rng.between(4, 9)

        fixed = ("insert", "paint", "remind") if self.has_schema else ("insert", "paint")  # typed alarms need level 6
        command = rng.pick((*design.commands, *design.commands, *fixed))
        if command == "paint":
            values = rng.pick(design.colours)
            keywords = {"colour": names["Colour"][values]}
        else:
            parts = design.columns if isinstance(command, str) else command.arguments
            values = {part.id: value(part) for part in parts}
            keywords = {part.name: values[part.id] for part in parts}
            if isinstance(command, str):
                keywords = {"row": names[design.row](**keywords)}
        declared = names["Ledger"]._typed.calls[getattr(command, "name", command)]
        call = Call(getattr(command, "id", command), values, tuple(self.designs))
        error = self._send(declared.encode((), keywords), call, declared, design, waits)
        if error is None:
            return
        with suppress(NeedsVersion, UnknownCommand):
            error = self._send(declared.older_form((), keywords, error), call, declared, design, waits)
        if error is not None:
            self.seen[type(error).__name__] += 1
            assert len(self.designs) > 1, f"all members have the class, and yet: {error}"

    def _send(self, request, call, declared, design, waits):
        """Propose a request; return the error if it is refused."""
        if self._wait(lambda: self.cluster.leader() is not None):
            return None
        asked = self.cluster.propose(payload=request)
        self.unanswered.append((f"@script-{self.cluster._proposed} ".encode(), call, declared, design))
        if not waits or self._wait(lambda: asked.settled):
            return None
        return self._resolve() if asked.succeeded else None

    def _resolve(self):
        """Pass the calls that were applied to the model; return the last one's refusal. A later call has succeeded."""
        unanswered, self.unanswered, error = self.unanswered, [], None
        for _, (command, answer) in sorted(self.releases.answers.items()):
            for name, call, declared, design in unanswered:
                if command.startswith(name):
                    try:
                        result, error = declared.answer(answer.value), None
                    except (NeedsVersion, UnknownCommand) as refusal:
                        error = refusal
                        continue
                    result = by_id(design.columns, result) if call.command == "insert" else result
                    assert result == self.model.apply(call), f"wrong answer to {command}"
        return error

    def _flush(self):
        """Settle every call; return whether a member has stopped instead."""
        while self.unanswered and not self._wait(lambda: self.cluster.leader() is not None):
            asked = self.cluster.propose()
            if not self._wait(lambda asked=asked: asked.settled) and asked.succeeded:
                self._resolve()
        return bool(self.refusals)

    def _check(self):
        self._flush()
        self.cluster.run(ALARM_MS + TIMEOUT_MS)
        self.cluster.elect()
        assert not self.refusals, self.refusals
        for id in self.ids:
            assert self._is_ready(id), self.cluster.host(id).replay.why_not_ready()
            self.model.check(self.design, self.cluster.host(id).machine.inner)

    # Deploys

    def _upgrade_quorate(self):
        for id in self.ids:
            self._stop(id, self.rng.pick((CLEAN, KILLED, POWER_LOSS)))
            self.cluster.upgrade(id)
            self._work()

    def _rollback(self, previous):
        return Edit(UNDECLARED if self.model.touched & (self.design.ids - previous.ids) else SAFE, previous)

    def _deploy(self, name, edit):
        """Deploy an edit, and the previous release again if it is refused; return whether it was accepted."""
        rng, before = self.rng, self.design
        is_rolling = len(self.ids) > 1 and edit.kind != BEHAVIOUR and rng.happens(0.6)
        stop = rng.pick((CLEAN, KILLED) if edit.kind == BEHAVIOUR else (CLEAN, KILLED, POWER_LOSS))
        # The model cannot tell whether a call that races with a change of the fields comes before or after it.
        # Nor can it tell apart two arguments of one name.
        may_race = before.stored.keys() == edit.design.stored.keys() and name not in ("retype", "change_default")
        is_busy = edit.kind != BEHAVIOUR and may_race and rng.happens(0.5)
        has_alarms = any(self.cluster.host(id).machine.inner.alarms for id in self.ids)
        self.cluster._log_event(f"{name} {edit.subject} ({edit.kind}): {stop}, {is_rolling=}, {is_busy=}")
        self.model.touched -= edit.design.ids - before.ids
        if edit.kind in (BEHAVIOUR, DECLARED):
            self.cluster.run(TIMEOUT_MS)  # all members apply what was acknowledged
        self._roll_out(edit, stop, is_rolling, is_busy)
        how = "rolling" if is_rolling else f"{len(self.ids)} together"
        self.seen.update([name, f"{edit.kind}, {stop}, {how}: {'refused' if self.refusals else 'accepted'}"])
        if not self.refusals:
            return True
        self.cluster.run(rng.pick((0, 2_000)))
        is_used = name == "rollback" and self.model.touched & (before.ids - edit.design.ids)
        is_quiet = stop == CLEAN and not is_busy
        for error in self.refusals.values():
            assert isinstance(error, SchemaDiffers | ReplayDiffers), error
            # Entries from before the first schema are guarded by their results alone, and those name the command.
            is_early = self.is_old and isinstance(error, ReplayDiffers) and edit.kind != BEHAVIOUR
            assert ("the result of" if is_early else edit.subject) in str(error), error
            assert edit.kind != SAFE or is_used or (name == "rollback" and self.unanswered), error
            assert (
                not is_quiet
                or edit.kind == UNDECLARED
                or (name == "rename_alarm" and has_alarms)
                or edit.subject == "Colour"
            ), error
        refused, self.refusals = self.refusals, {}
        self._roll_out(Edit(SAFE, before), CLEAN, False, False)
        # A member that has accepted a new method for its pending alarms has used it, and cannot go back.
        has_used = name == "rename_alarm" and refused.keys().isdisjoint(self.refusals)
        assert has_used or not self.refusals, f"the previous release does not start: {self.refusals}"
        return False

    def _roll_out(self, edit, stop, is_rolling, is_busy):
        design, names = edit.design, edit.design.compiled()
        for group in [[id] for id in self.rng.shuffle(self.ids)] if is_rolling else [self.ids]:
            if is_busy or (edit.kind == SAFE and design.ids > self.design.ids and self.rng.happens(0.3)):
                self._call(waits=False)
                self.cluster.run(self.rng.pick((0, 1, 5)))
            for id in group:
                self._stop(id, stop)
            self.designs[design] = names
            for id in group:
                self._start(id, names["Ledger"])
            if is_busy:
                self._work()
            if self._wait(lambda group=group: all(map(self._is_ready, group))) or self._flush():
                return
            self.model.drop(design, edit.kind == DECLARED)
            if any(self.releases.classes.get(id) is not names["Ledger"] for id in self.ids):
                self._work()
        if is_rolling or design.version > self.design.version:  # otherwise all is in force when the members are ready
            self._wait(lambda: all(self._is_in_force(id, design) for id in self.ids))
        if not self._flush():
            self.design, self.designs = design, {design: names}
            self.model.activate(design)

    def _stop(self, id, how):
        host = self.cluster.host(id)
        if how == CLEAN:
            self.cluster.run_until(lambda: not host.take_last_snapshot(), what="the last snapshot")
            host.stop()
        else:
            (self.cluster.kill if how == KILLED else self.cluster.crash)(id)

    def _start(self, id, cls):
        self.releases.classes[id], self.cluster.host(id).accepted = cls, ()
        try:
            self.cluster.restart(id)
        except SchemaDiffers as error:
            self.refusals[id] = error

    def _stopped(self, id, error):
        if isinstance(error.__cause__, UnreadableField):  # the snapshot is older than the first schema
            error = SchemaDiffers("Ledger", [str(error.__cause__)])
        if not isinstance(error, SchemaDiffers | ReplayDiffers | StateDiffers):
            raise error
        host = self.cluster.host(id)
        self.cluster._cluster.checker.stopped(host)
        host.disk.crash(loses_power=False)
        self.cluster._log_event(f"{id} stops: {error}")
        self.refusals[id] = error

    def _wait(self, condition):
        """Run until a condition holds; return whether a member has stopped instead."""
        self.cluster.run_until(lambda: bool(self.refusals) or condition(), 60 * TIMEOUT_MS)
        return bool(self.refusals)

    def _schema(self, id):
        return self.cluster.host(id).replay.typed.schema

    def _is_in_force(self, id, design):
        return self._schema(id).is_settled and self.cluster.host(id).machine.in_force == design.version

    def _is_ready(self, id):
        """Like a member's `ready`."""
        leader, log = self.cluster.leader(), self.cluster.node(id).log
        if leader is None or log.term_at(log.applied_index) != self.cluster.node(leader).term:
            return False
        return log.applied_index >= self.cluster.node(leader).log.commit_index and not self._why_not_ready(id)

    def _why_not_ready(self, id):
        return self.cluster.host(id).replay.why_not_ready()

    # Nondeterminism

    def _diverge(self):
        """Deploy a command that depends on its host: the members that differ must notice."""
        rng, cluster = self.rng, self.cluster
        in_result, hosts = (
            rng.happens(0.7),
            dict(zip(self.ids, rng.shuffle(rng.pick(([0, 0, 1], [0, 1, 2]))), strict=True)),
        )
        design = replace(self.design, roll="return HOST" if in_result else "self.rung += HOST; return 0")
        for id in self.ids:
            self._stop(id, CLEAN)
        for id, value in hosts.items():
            self._start(id, design.compiled(HOST=value)["Ledger"])
        cluster.run(3 * PROMPT_MS)  # the comparisons that follow a start are over
        assert not self.refusals, self.refusals
        cluster.propose(payload=self.releases.classes["n1"]._typed.calls["roll"].encode((), {}))
        cluster.run(PROMPT_MS if in_result else PROMPT_MS + EVERY_MS)
        subject = "the results of roll" if in_result else "the field rung"
        if 2 in hosts.values():
            assert not self.refusals, self.refusals
            assert {id for id in hosts if subject in self._why_not_ready(id)} == hosts.keys() - {cluster.elect()}
            cluster.expect_success(cluster.propose())
        else:
            assert [hosts[id] for id, error in self.refusals.items() if subject in str(error)] == [1], self.refusals
        self.seen[f"divergence in {subject}, with{'out' * (2 in hosts.values())} a majority"] += 1


def run(seed):
    """Run one case, and return what has happened in it."""
    case = Case(seed)
    try:
        return case.run()
    except Exception as error:
        error.add_note("\n".join([f"seed {seed}", *case.cluster.story[-40:]]))
        raise


if __name__ == "__main__":
    first, count = map(int, sys.argv[1:])
    seen, failed = Counter(), []
    for seed in range(first, first + count):
        try:
            seen += run(seed)
        except Exception as error:
            failed.append(seed)
            print(traceback.format_exc() if count == 1 else f"seed {seed}: {error!r}"[:400])
    print(*[f"{times:6} {what}" for what, times in sorted(seen.items())], f"{len(failed)} of {count} failed", sep="\n")
    sys.exit(bool(failed))
