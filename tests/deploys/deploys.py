"""A random typed machine, random edits and random deploys, checked against a model (contract T4, T5, M16)."""

import re
from contextlib import suppress
from dataclasses import replace
from functools import partial
from io import StringIO
from math import inf

from quorate import MemberFailed, NeedsVersion, QuorateError, UnknownCommand
from quorate.actors.client.deadline import Deadline
from quorate.actors.errors import ReplayDiffers, SchemaDiffers
from quorate.raft.driver.requests import STALE
from quorate.raft.errors import ProposalRefused, StateDiffers
from quorate.raft.features import MIN_LEVEL, TRANSACTION_LEVEL
from quorate.raft.machines.session_commands import plain
from quorate.raft.machines.state_digest import EVERY_MS
from quorate.transport_sim.workloads.ledger import Ledger
from quorate.transport_sim.workloads.vault import draw_command, draw_query
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.exemptions import Exemption
from quorate.transport_sim.world.programs import LATEST
from quorate.typed.releases.entries import decode
from quorate.typed.snapshots import UnreadableField
from tests.deploys.designs import ALARM_MS
from tests.deploys.edits import BEHAVIOUR, DECLARED, SAFE, UNDECLARED, Edit, Editor
from tests.deploys.model import Call, Model, by_id
from tests.deploys.onlooker import is_named_by, step_of
from tests.service.service import AbandonedError
from tests.service.workload import Step, Workload

CLEAN = "clean"
KILLED = "killed"
POWER_LOSS = "power loss"
RELOADED = "reloaded"
CONTRADICTED = "start the release that wrote it"  # in the text of `ReplayDiffers`
PROMPT_S = 5
WAIT_TIMEOUTS = 60
ROLLS = {
    "the result": "return int(HOST.getvalue())",
    "the state": "self.rung += int(HOST.getvalue()); return 0",
    "both": "self.rung += int(HOST.getvalue()); return self.rung",
}


async def _read(worker, request):
    with suppress(QuorateError):
        await worker.process.core.read(request, Deadline(10), STALE)


class Deploys(Workload):
    """Each step deploys one edit, or rolls the last one back."""

    has_harsh_steps = True

    @classmethod
    def prepare(cls, plan, rng):
        editor = Editor(rng)
        design = editor.first_design()
        names = design.compiled()
        plan.drawn[cls] = editor, design, names
        plan.machine = names["Ledger"]
        plan.compare_ms = EVERY_MS
        plan.config |= {"snapshot_entries": rng.pick((7, 10_000)), "snapshot_tail_entries": rng.pick((0, 1000))}
        if rng.happens(0.2) and len(plan.workloads) == 1:  # the others need the features of this release
            plan.programs = dict.fromkeys(plan.ids, MIN_LEVEL)

    def __init__(self, service):
        super().__init__(service)
        self.editor, self.design, names = service.plan.drawn[type(self)]
        self.designs = {self.design: names}  # those that members run now
        self.absent = None  # a member that is down on purpose
        self.previous = None  # the design to which a rollback may return
        self.model = Model(self.design)
        # Those that the model has yet to make: the number of earlier commands, the design, and `unchecked_after`.
        self.switches = []
        self.answered = 0  # the position of the last command that has got an answer
        self.recorded = 0  # of the last one whose record must have survived the latest stop
        self.unchecked_after = inf  # of the last one that the latest seal has not left to other code without a record
        self.commit_index = 0
        self.is_old = bool(service.plan.programs)
        self.has_schema = False
        self.is_deploying = False
        self.refusals = {}
        self.unanswered = []
        self.seen = service.seen
        self.host = service.cluster.host
        self.leader = service.cluster.leader
        self.ledger = Ledger("deploys")
        service.ledgers.append(self.ledger)

    @property
    def rng(self):
        return self.service.step_rng

    @property
    def ids(self):
        return [id for id in self.service.deployed if id != self.absent]

    def start(self):
        self._wait(lambda: all(map(self._is_ready, self.ids)))
        self._work()
        if self.is_old:
            self._upgrade_quorate()
        self._wait(lambda: all(self._is_in_force(id, self.design) for id in self.ids))
        self.has_schema = True

    def after_batch(self, site):
        log = site.host.node.log
        for index in range(self.commit_index + 1, log.commit_index + 1):
            self.commit_index = index
            positions = self.service.cluster.checker._log.commands_at
            step = step_of(entry := log.entry(index))
            if step == "seal":
                seal = decode(entry.data[1:])
                self.unchecked_after = max(self.recorded, positions[seal.base_index]) if seal.replayed_by else inf
            elif step == "switch":
                named = [design for design, names in self.designs.items() if is_named_by(entry, names["Ledger"])]
                self.switches += [(positions[index], design, self.unchecked_after) for design in named]
                self.unchecked_after = inf
        if self.is_deploying and CONTRADICTED in (reason := self._why_not_ready(site.host.id)):
            self.refusals.setdefault(site.host.id, ReplayDiffers.received(reason, {}))  # it stays up

    def steps(self):
        deploys = [Step("rolling-restart", self._deploy)] * 4
        may_stay_down = len(self.ids) > 2 and len(self.service.workloads) == 1
        return deploys + [Step("rolling-restart", self._deploy_past_absent_member)] * may_stay_down

    def _deploy(self):
        self.service.settle()
        before = self.design
        self.editor.rng = self.rng
        if self.rng.happens(0.5) and self.previous is not None:
            name = "rollback"
            edit = self._rollback(self.previous)
        else:
            name, edit = self.editor.edit(before)
        self.is_deploying = True
        is_deployed = self._deploy_edit(name, edit)
        self.is_deploying = False
        if Exemption.REFUSED_RELEASE.covers(self.refusals):
            raise AbandonedError
        may_return = is_deployed and edit.kind == SAFE and before.version == edit.design.version
        self.previous = before if may_return else None
        if self.previous is None or self.rng.happens(0.5):
            self._work()
        if self.rng.happens(0.5):
            self.check()

    def _deploy_past_absent_member(self):
        """While one member is down, add a field. Lose it by a mistake or in a rollback, and then bring it back."""
        rng = self.rng
        self.service.settle()
        self.editor.rng = rng
        before = self.design
        addition = self.editor.add_field(before, is_written=True)
        [part] = [each for id, each in addition.design.stored.items() if id not in before.stored]
        self.previous = None
        self.is_deploying = True
        self.absent = rng.pick(self.ids)
        self.service.log(f"{part.name} is added while {self.absent} is down")
        self._stop(self.absent, rng.pick((CLEAN, KILLED)))
        self._must_roll_out(addition, is_rolling=rng.happens(0.5))
        for _ in range(3):
            self._work()
        self._flush()
        self.model.aside = {part.id}
        if rng.happens(0.4):
            self._roll_back_past_absent_member(before, part)
        else:
            self._deploy_mistake(*self.editor.mistake(addition.design, part), part)
        self.absent = None
        self._must_roll_out(addition, is_rolling=False)
        self.model.aside = set()
        self.is_deploying = False
        self.check()

    def _roll_back_past_absent_member(self, before, part):
        self.seen[f"rollback of a new field {'with' if self.model.holds_data(part) else 'without'} data"] += 1
        self._must_roll_out(Edit(SAFE, before), is_rolling=self.rng.happens(0.5))
        self.absent = None
        if self.rng.happens(0.5):  # its snapshot may still have the field
            before = self.editor.add_field(before).design
        self._must_roll_out(Edit(SAFE, before), is_rolling=False)
        self._wait(lambda: all(self._is_in_force(id, before) for id in self.ids))

    def _deploy_mistake(self, name, edit, part):
        stop = self.rng.pick((CLEAN, KILLED))
        self.service.log(f"{name} {part.name}: {stop}")
        self.service.run(self.service.timeout_s)  # all members apply what was acknowledged
        self._roll_out(edit, stop, is_rolling=False, is_busy=False)
        self.seen[f"{name} of a new field: {'refused' if self.refusals else 'accepted'}"] += 1
        if self.model.holds_data(part) and not self.refusals:
            raise InvariantError("T4", f"an undeclared {name} of {part.name}, which holds data, is accepted")
        for id in self.ids:
            self._stop(id, CLEAN)
        for error in self.refusals.values():
            remedy = f'Was("{part.name}")' if name == "rename" and isinstance(error, SchemaDiffers) else part.name
            if stop == CLEAN and remedy not in str(error):
                raise InvariantError("T4", f"a refusal does not name {remedy}: {error}")
        self.refusals = {}

    def _must_roll_out(self, edit, is_rolling):
        level = min(self.host(id).node.configuration.feature_level for id in self.ids)
        self._roll_out(edit, CLEAN, is_rolling, is_busy=False)
        # An alarm has fired during the stop. Without a record of its effect, T4 goes by the fields that it names.
        by_alarm = [
            re.search(rf"(expire|{self.design.alarm}) \(the class", str(each)) for each in self.refusals.values()
        ]
        if level < TRANSACTION_LEVEL and by_alarm and all(by_alarm):
            self._save_with_previous_release()
            self._roll_out(edit, CLEAN, is_rolling, is_busy=False)
        if self.refusals:
            raise InvariantError("T4", f"an edit that needs no declaration is refused: {self.refusals}")

    def _save_with_previous_release(self):
        """Follow the remedy of a refusal."""
        for id in self.ids:
            self._stop(id, CLEAN)
        self.refusals = {}
        self._must_roll_out(Edit(SAFE, self.design), is_rolling=False)
        self.service.run(ALARM_MS / 1000 + self.service.timeout_s)

    def excuses(self, worker, error):
        if isinstance(error.__cause__, UnreadableField):  # the snapshot is older than the first schema
            error = SchemaDiffers("Ledger", [str(error.__cause__)])
        if not self.is_deploying or not isinstance(error, SchemaDiffers | ReplayDiffers | StateDiffers | MemberFailed):
            return False
        if not isinstance(error, MemberFailed):  # otherwise the worker has only heard of it
            self.service.log(f"{worker} stops: {error}")
            self.refusals[worker.site.host.id] = error
        return True

    def epilogue(self):
        # It is written for three members, and the programs of other workloads would not survive it.
        if len(self.ids) == 3 and len(self.service.workloads) == 1 and self.rng.happens(0.2):
            self.is_deploying = True
            self._diverge()

    # Calls

    def _work(self):
        for _ in range(self.rng.between(1, 6)):
            self._use_vault()
            self._call()

    def _use_vault(self):
        """Send a command that may fail halfway, and a query that edits. `CheckedVault` checks them where they run."""
        if self.leader() is not None:
            self._propose(self.ledger.new_command(draw_command(self.rng)))
        if workers := [each for each in self.service.workers if each.is_open]:
            worker = self.rng.pick(workers)
            worker.loop.spawn(partial(_read, worker, draw_query(self.rng)))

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
        call = Call(getattr(command, "id", command), values)
        error = self._send(declared.encode((), keywords), call, declared, design, waits)
        if error is None:
            return
        with suppress(NeedsVersion, UnknownCommand):
            error = self._send(declared.older_form((), keywords, error), call, declared, design, waits)
        if error is not None:
            self.seen[type(error).__name__] += 1
            if len(self.designs) == 1 and self.absent is None:
                raise InvariantError("T4", f"all members have the class, and yet: {error}")

    def _send(self, request, call, declared, design, waits):
        """Propose a request; return the error if it is refused."""
        if self._wait(lambda: self.leader() is not None):
            return None
        command = self.ledger.new_command(request)
        self.unanswered.append((command, call, declared, design))
        workers = [each for each in self.service.workers if each.is_open and not each.process.why_not_ready()]
        # A worker retries, so that a call that nobody waits for could overtake a later one.
        outcome = self._call_from(self.rng.pick(workers), command) if waits and workers else self._propose(command)
        if not waits or self._wait(lambda: outcome):
            return None
        return self._resolve() if outcome == [None] else None

    def _propose(self, command):
        """Propose a command to the leader; return a list that gets the error or None."""
        outcome = []

        def reply(error, result):
            outcome.append(error)
            if error is None:
                self.ledger._acknowledge(command, getattr(result.value, "position", result.value))
            elif isinstance(error, ProposalRefused):
                self.ledger.refused.append(command)

        self.leader().propose(plain(command), reply)
        return outcome

    def _call_from(self, worker, command):
        """Like `_propose`, through a worker's session."""
        outcome = []

        async def call():
            try:
                position, _ = await worker.process.core.propose(command, Deadline(10))
            except QuorateError as error:
                outcome.append(error)
            else:
                self.ledger._acknowledge(command, position)
                outcome.append(None)

        worker.loop.spawn(call)
        return outcome

    def _resolve(self):
        """Pass the calls that were applied to the model; return the last one's refusal. A later call has succeeded."""
        unanswered = self.unanswered
        self.unanswered = []
        error = None
        for position, (command, answer) in sorted(self.service.releases.answers.items()):
            for sent, call, declared, design in unanswered:
                if command == sent:
                    try:
                        result = declared.answer(answer.value)
                        error = None
                    except (NeedsVersion, UnknownCommand) as refusal:
                        error = refusal
                        continue
                    self._switch_before(position)
                    self.answered = position
                    result = by_id(design.columns, result) if call.command == "insert" else result
                    if result != (implied := self.model.apply(call, position)):
                        raise InvariantError("T4", f"{command} returns {result}, but earlier answers imply {implied}")
        return error

    def _switch_before(self, position):
        while self.switches and self.switches[0][0] < position:
            _, design, unchecked_after = self.switches.pop(0)
            self.model.replay(design, unchecked_after)
            self.model.switch(design)

    def _flush(self):
        """Settle every call; return whether a member has stopped instead."""
        while self.unanswered and not self._wait(lambda: self.leader() is not None):
            outcome = self._propose(self.ledger.new_command())
            if not self._wait(outcome.__len__) and outcome == [None]:
                self._resolve()
        return bool(self.refusals)

    def check(self):
        self._flush()
        self.service.run(ALARM_MS / 1000 + self.service.timeout_s)
        self._wait(lambda: self._have_all_applied() and self.leader().machine.inner.due_ms() is None)
        for id in self.ids:
            if not self._is_ready(id):
                raise InvariantError("T4", f"{id} is not ready after a deploy: {self._why_not_ready(id)}")
            self.model.check(self.design, self.host(id).machine.inner)

    # Deploys

    def _upgrade_quorate(self):
        for id in self.ids:
            self._stop(id, self.rng.pick((CLEAN, KILLED, POWER_LOSS)))
            self.service.cluster.programs.upgrade(id, LATEST)
            self.service.sites[id].deploy()
            self._work()

    def _rollback(self, previous):
        return Edit(UNDECLARED if self.model.touched & (self.design.ids - previous.ids) else SAFE, previous)

    def _deploy_edit(self, name, edit):
        """Deploy an edit, and the previous release again if it is refused; return whether it was accepted."""
        rng = self.rng
        before = self.design
        is_rolling = len(self.ids) > 1 and rng.happens(0.6)
        stops = [CLEAN, KILLED] if edit.kind == BEHAVIOUR else [CLEAN, KILLED, POWER_LOSS]
        stop = rng.pick(stops + [RELOADED] * (is_rolling or len(self.ids) == 1))
        # Other code may decide what an unanswered call does; the workload `releases` judges that.
        is_busy = edit.kind != BEHAVIOUR and name != "retype" and rng.happens(0.5)
        has_alarms = self._has_alarms()
        self.service.log(f"{name} {edit.subject} ({edit.kind}): {stop}, {is_rolling=}, {is_busy=}")
        self.model.touched -= edit.design.ids - before.ids
        if edit.kind in (BEHAVIOUR, DECLARED):
            self.service.run(self.service.timeout_s)  # all members apply what was acknowledged
        self._roll_out(edit, stop, is_rolling, is_busy)
        has_alarms |= self._has_alarms()  # the old code may have set one during the rollout
        how = "rolling" if is_rolling else f"{len(self.ids)} together"
        self.seen.update([name, f"{edit.kind}, {stop}, {how}: {'refused' if self.refusals else 'accepted'}"])
        if not self.refusals:
            return True
        self.service.run(rng.pick((0, 2)))
        for id in self.ids:  # first, since their other workers may still be refused
            self._stop(id, CLEAN)
        is_used = name == "rollback" and self.model.touched & (before.ids - edit.design.ids)
        is_quiet = stop in (CLEAN, RELOADED) and not is_busy
        has_data = is_used or (name == "rename_alarm" and has_alarms) or edit.subject == "Colour"
        for error in self.refusals.values():
            if not isinstance(error, SchemaDiffers | ReplayDiffers):
                raise InvariantError("T5", f"a deploy makes a replica diverge: {error}")
            if not re.search(edit.subject, str(error)):
                raise InvariantError("T4", f"a refusal does not name {edit.subject}, which was edited: {error}")
            if edit.kind == SAFE and not (is_used or (name == "rollback" and self.unanswered)):
                raise InvariantError("T4", f"an edit that needs no declaration is refused: {error}")
            if is_quiet and edit.kind != UNDECLARED and not has_data:
                raise InvariantError("T5", f"a valid edit is refused after a clean stop: {error}")
        refused = self.refusals
        self.refusals = {}
        self._roll_out(Edit(DECLARED, before), CLEAN, False, False)
        # A member that has accepted a new method for its pending alarms has used it, and cannot go back.
        has_used = name == "rename_alarm" and refused.keys().isdisjoint(self.refusals)
        if self.refusals and not has_used:
            raise InvariantError("T4", f"the previous release does not start: {self.refusals}")
        return False

    def _has_alarms(self):
        return any(self.host(id).machine.inner.alarms for id in self.ids)

    def _roll_out(self, edit, stop, is_rolling, is_busy):
        design = edit.design
        names = edit.design.compiled()
        for group in [[id] for id in self.rng.shuffle(self.ids)] if is_rolling else [self.ids]:
            if is_busy or (edit.kind == SAFE and design.ids > self.design.ids and self.rng.happens(0.3)):
                self._call(waits=False)
                self.service.run(self.rng.pick((0, 0.001, 0.005)))
            for id in group:
                self._stop(id, stop)
            self.designs[design] = names
            for id in group:
                self._start(id, names["Ledger"])
            if is_busy:
                self._work()
            if self._wait(lambda group=group: all(map(self._is_ready, group))) or self._flush():
                return
            if any(self.service.sites[id].release is not names["Ledger"] for id in self.ids):
                self._work()
        may_lag = is_rolling or design.version > self.design.version  # otherwise all is in force once they are ready
        if may_lag and self.absent is None:
            self._wait(lambda: all(self._is_in_force(id, design) for id in self.ids))
        if not self._flush():
            self.design = design
            self.designs = {design: names}
            self.service.release = names["Ledger"]
            self._switch_before(inf)
            self.model.switch(design)
            self.model.drop(design, edit.kind == DECLARED)

    def _stop(self, id, how):
        site = self.service.sites[id]
        self.recorded = 0 if how == POWER_LOSS else self.answered
        if how == POWER_LOSS:
            site.lose_power()
        elif how != RELOADED:
            self._end(site.workers, how)

    def _end(self, workers, how):
        for worker in workers:
            (worker.kill if how == KILLED else worker.close)()
        self.service.run(0)
        self._run_until(lambda: not any(worker.is_alive for worker in workers))

    def _start(self, id, release):
        """Start the new workers. If old ones still run, close them once the new ones have started."""
        site = self.service.sites[id]
        old = site.workers
        site.release = release
        new = site.deploy()
        if old:
            self._wait(lambda: all(worker.is_alive and worker.process.has_started for worker in new))
            self._end([worker for worker in old if worker.is_alive], CLEAN)

    def _wait(self, condition):
        """Run until a condition holds; return whether a member has stopped instead."""

        def is_over():
            for worker in self.service.workers:
                worker.check_liveness()
            return self.refusals or condition()

        self._run_until(is_over)
        return bool(self.refusals)

    def _run_until(self, condition):
        cluster = self.service.cluster
        until_us = cluster.scheduler.now_us + WAIT_TIMEOUTS * cluster.timeout_us
        if not (condition() or cluster.scheduler.run_until(until_us, condition)):
            reasons = [worker.process.why_not_ready() for worker in self.service.workers]
            raise InvariantError("T4", f"a deploy stalls for {WAIT_TIMEOUTS} election timeouts: {reasons}")

    def _schema(self, id):
        return self.host(id).replay.typed.schema

    def _is_in_force(self, id, design):
        has_code = self.host(id).replay.typed.release.code
        return has_code and self._schema(id).is_settled and self.host(id).machine.in_force == design.version

    def _is_ready(self, id):
        """Whether a member is ready, and has applied all that is committed."""
        leader = self.leader()
        owner = self.service.sites[id].holder
        if leader is None or owner is None or self.host(id).actor is None:
            return False
        log = self.host(id).node.log
        if log.term_at(log.applied_index) != leader.node.term:
            return False
        return log.applied_index >= leader.node.log.commit_index and not self._why_not_ready(id)

    def _have_all_applied(self):
        leader = self.leader()
        return leader and all(self.host(id).node.log.applied_index == leader.node.log.last_index for id in self.ids)

    def _why_not_ready(self, id):
        return self.host(id).replay.why_not_ready()

    # Nondeterminism

    def _diverge(self):
        """Deploy a command that depends on its host. A minority whose state differs heals; results alone may differ."""
        rng = self.rng
        service = self.service
        hosts = dict(zip(self.ids, rng.shuffle(rng.pick(([0, 0, 1], [0, 1, 2]))), strict=True))
        has_majority = 2 not in hosts.values()
        subject = rng.pick(list(ROLLS))
        design = replace(self.design, roll=ROLLS[subject])
        for id in self.ids:
            self._stop(id, CLEAN)
        for id, value in hosts.items():
            self._start(id, design.compiled(HOST=StringIO(str(value)))["Ledger"])  # no fingerprint covers a file
        service.run(3 * PROMPT_S)  # the comparisons that follow a start are over
        if self.refusals:
            raise InvariantError("T4", f"a new command is refused: {self.refusals}")
        leader = self.leader().id
        self._propose(self.ledger.new_command(service.sites["n1"].release._typed.calls["roll"].encode((), {})))
        service.run(PROMPT_S + EVERY_MS / 1000)

        if self.refusals:
            raise InvariantError("M16", f"{subject} differs by {hosts}, {leader} leads, and {self.refusals} stop")
        running = hosts.keys()
        added = {id: self.host(id).machine.inner.rung - self.model.rung for id in sorted(running)}
        unready = {id: "the field rung" in reason for id in running if (reason := self._why_not_ready(id))}
        if has_majority or subject == "the result":
            expected = dict.fromkeys(running, 0), {}
        else:
            expected = hosts, dict.fromkeys(running - {leader}, True)
        if (added, unready) != expected:
            raise InvariantError("M16", f"the replicas are off by {added}, and {sorted(unready)} are not ready")
        outcome = self._propose(self.ledger.new_command())
        self._run_until(lambda: outcome)
        if outcome != [None]:
            raise InvariantError("M16", f"after a divergence, a write fails with {outcome[0]!r}")
        self.seen[f"divergence in {subject}, {'with' if has_majority else 'without'} a majority"] += 1
