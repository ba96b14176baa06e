"""The logic of `quorate init`, and of `recover` and `restore` on running replicas (contract M23, M25; docs/adr/0030).

All three start a new cluster on one replica, the *founder*, which the others then join. They differ only in its first
state, and in whether they may replace a cluster. Each takes three steps:

1. Survey the replicas, and decide on a `Plan`.
2. Have each of them pledge to the plan's charter. A replica refuses if it has changed since the survey.
3. Tell the founder to start. It refuses if it has pledged to another charter since.

Two commands whose surveys overlap in one replica never both reach the end. That replica takes one pledge first, and
shows it to the other command, which must then get the pledge of the first one's founder too. That founder has either
started its cluster, and says so, or now never will.

There is no I/O here, so the simulator runs it too.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from enum import Enum, auto
from functools import partial
from itertools import chain
from typing import Any

from quorate.actors.runtime.loop import Tasks
from quorate.actors.storage.ownership import REPLACED
from quorate.raft.membership import MAX_MEMBERS
from quorate.raft.quorum import majority
from quorate.runtime.advice import OTHER_NAME, TOO_MANY_REPLICAS
from quorate.runtime.ports import Resolver, Source
from quorate.transport_zmq.sockets.address import Address
from quorate.transport_zmq.wire.reports import MAX_REPLACED

from .charter import Pledge
from .renewal import CHANGED, DESCRIBE, FOUND, PLEDGE, UPLOAD, Description

CHUNK_BYTES = 256 * 1024
TIMEOUT_S = 60.0
SETTLE_S = 2.0
ROUNDS_PER_SETTLE = 8
GRACE_SETTLES = 3  # for which a command that may replace a cluster waits for a silent address

Ask = Callable[[str, dict[str, Any]], Awaitable[Mapping[str, Any]]]
"""Sends a request to `Membership.manage` of the replica at a peer address; raises `NoAnswer`."""


class NoAnswer(Exception):
    """A replica has not answered. The message says why, in a few words."""


class FoundingFailed(Exception):
    """The command has not started a cluster, or cannot tell whether it has. The message names the remedy."""


class ClusterExists(FoundingFailed):
    """The command has changed nothing, because the replicas have a cluster that it may not replace."""


class _Changed(Exception):
    """A replica is not as the survey has found it, or no longer answers."""


class Goal(Enum):
    """What the operator has asked for."""

    INIT = auto()  # the first cluster
    START_OVER = auto()  # an empty cluster, in place of any other
    RECOVER = auto()  # a cluster with the state of the most advanced survivor
    RESTORE = auto()  # a cluster with the state of a backup


_SOURCES = {Goal.RECOVER: Source.SURVIVOR, Goal.RESTORE: Source.BACKUP}


@dataclass(frozen=True)
class Plan:
    """What a command is about to do.

    Attributes:
        founder: the address of the replica that starts the cluster.
        replicas: those that have answered, by address.
        silent: why the other addresses have not.
    """

    goal: Goal
    founder: str
    replicas: dict[str, Description]
    silent: dict[str, str]

    @property
    def needs_confirmation(self) -> bool:
        """Whether it may give up data that still exists."""
        has_data = any(each.has_data or each.bucket.ids for each in self.replicas.values())
        return self.goal is Goal.START_OVER or (self.goal is not Goal.INIT and (has_data or bool(self.silent)))

    def describe(self) -> str:
        """Say what will happen, and what may be lost."""
        lines = [f"{each.name} at {address}: {_state(each)}" for address, each in self.replicas.items()]
        lines += [f"{address}: {why}; any data that it has is left out" for address, why in self.silent.items()]
        name = self.replicas[self.founder].name
        if self.goal is Goal.RECOVER:
            lines.append(
                f"The cluster continues from {name}, the most advanced survivor. Writes that the voters have "
                f"acknowledged without {name} are lost for good. If they can return with their disks, start them "
                "instead, which loses nothing."
            )
        elif self.goal is Goal.RESTORE:
            lines.append(f"{name} starts a cluster from the backup. Writes after the backup are lost.")
        else:
            lines.append(f"{name} starts an empty cluster.")
        for url in sorted({each.bucket.url for each in self.replicas.values() if each.bucket.ids}):
            lines.append(
                f"The new cluster takes {url} over. If the cluster that has it still runs, that one will stop."
            )
        if self.needs_confirmation:
            lines.append("Each replica, also one that returns later with newer writes, sets its data aside and joins.")
        return "\n".join(lines)


class Founding:
    """One run of a command. Call `plan`, ask the user if that `needs_confirmation`, and then call `carry_out`.

    Args:
        service: the replicas' `discover`; None if they have `peers`.
        peers: their addresses in that case.
        random_bits: returns a number with that many random bits.
        timeout_s: for each of the two calls. The time that a backup takes to upload does not count.
        settle_s: for how long the lookups must show no new address.
        on_wait: called with what the command waits for, whenever that changes.
    """

    def __init__(
        self,
        loop: Tasks,
        resolver: Resolver,
        ask: Ask,
        service: Address | None,
        *,
        random_bits: Callable[[int], int],
        peers: Sequence[str] = (),
        timeout_s: float = TIMEOUT_S,
        settle_s: float = SETTLE_S,
        on_wait: Callable[[str], object] = lambda text: None,
    ) -> None:
        self._loop = loop
        self._resolver = resolver
        self._ask = ask
        self._service = service
        self._random_bits = random_bits
        self._timeout_s = timeout_s
        self._settle_s = settle_s
        self._on_wait = on_wait
        self._addresses = list(peers)  # all that it has ever seen
        self._grown_s = loop.now_s()  # when it saw the last new one
        self._answered_s: dict[str, float] = {}  # when each of them last answered
        self._name = ""  # the service's, as the name server qualifies it
        self._lookup_problem = ""
        self._until_s = 0.0
        self._obstacle = ""

    async def plan(self, goal: Goal) -> Plan:
        """Survey the replicas until they allow a decision. This changes nothing.

        Raises:
            ClusterExists: a cluster is in the way.
            FoundingFailed: the replicas have not allowed a decision in time.
        """
        self._until_s = self._loop.now_s() + self._timeout_s
        return await self._plan(goal)

    async def carry_out(self, plan: Plan, backup: Callable[[], Iterable[bytes]] = tuple, cluster: int = 0) -> str:
        """Start the cluster, and wait until enough replicas have joined it to accept writes; return a summary.

        Args:
            backup: returns the content of the backup file; may be called more than once.
            cluster: the id of the cluster that the backup was taken from.

        Raises:
            ClusterExists: another command was faster, or the cluster has come back.
            FoundingFailed: the founder cannot use the state, or time has run out.
        """
        self._until_s = self._loop.now_s() + self._timeout_s
        agreed = plan
        while True:
            try:
                charter = await self._issue(plan, backup, cluster)
            except _Changed as error:
                await self._wait(str(error))
                await self._loop.sleep(self._settle_s * self._random_bits(8) / 256)  # or two commands would duel
            else:
                return await self._await_cluster(plan, charter)
            plan = await self._plan(plan.goal)
            if not _is_covered(plan, agreed):
                raise FoundingFailed("nothing was changed: the replicas have changed meanwhile; run the command again")

    # Step 1

    async def _plan(self, goal: Goal) -> Plan:
        while True:
            await self._look_up()
            replicas, silent, strangers = await self._survey()
            _check_may_start(goal, replicas)
            obstacle = self._why_not_ours(strangers) or self._why_not_yet(goal, replicas, silent)
            if not obstacle and self._loop.now_s() >= self._grown_s + self._settle_s:
                gone = dict.fromkeys(_missing_founders(replicas), "an earlier command may have started a cluster there")
                return Plan(goal, _choose_founder(goal, replicas), replicas, gone | silent)
            if obstacle:
                await self._wait(obstacle)
            else:
                await self._loop.sleep(self._settle_s / ROUNDS_PER_SETTLE)

    async def _look_up(self) -> None:
        if self._service is None:
            return
        lookup = await self._resolver.find(self._service.host)
        self._lookup_problem = lookup.problem
        if lookup.hosts:
            self._name = lookup.name
        for host in sorted(lookup.hosts):
            self._add(Address(host, self._service.port))

    def _add(self, address: Address) -> None:
        if str(address) not in self._addresses and self._resolver.source_for(address.host):
            self._addresses.append(str(address))
            self._grown_s = self._loop.now_s()

    async def _survey(self) -> tuple[dict[str, Description], dict[str, str], list[Description]]:
        """Return this service's replicas by address, why other addresses are silent, and other services' replicas."""
        outcomes = await self._ask_all({address: {"kind": DESCRIBE} for address in self._addresses})
        replicas: dict[str, Description] = {}
        silent = {}
        strangers = []
        self._answered_s |= {at: self._loop.now_s() for at, each in outcomes.items() if isinstance(each, Description)}
        for address, outcome in outcomes.items():
            if isinstance(outcome, str):
                silent[address] = outcome
            elif outcome.service != self._name and self._service is not None:
                strangers.append(outcome)
                if outcome.service in ("", self._service.host):  # its own lookups have not succeeded yet
                    silent[address] = f"{outcome.name} does not find itself at {self._name}"
            elif all(outcome.incarnation != each.incarnation for each in replicas.values()):  # it may have two families
                replicas[address] = outcome
                for neighbour in outcome.neighbours:  # this host's lookups may keep missing them
                    self._add(Address.parse(neighbour))
        if any(":" not in Address.parse(address).host for address in replicas):
            # The name lists each replica in both families, and replicas prefer IPv4.
            silent = {address: why for address, why in silent.items() if ":" not in Address.parse(address).host}
        return replicas, silent, strangers

    def _why_not_ours(self, strangers: list[Description]) -> str:
        """Return a warning if the name lists a whole cluster of another service, which may be its former name."""
        present = {each.incarnation for each in strangers}
        for each in strangers:
            if self._service is not None and each.service and each.has_data and _has_majority(each, present):
                return OTHER_NAME.format(self._name, Address(each.service, self._service.port))
        return ""

    def _why_not_yet(self, goal: Goal, replicas: dict[str, Description], silent: dict[str, str]) -> str:
        """Return what the command has to wait for, or ""."""
        name = self._service or "the list of peers"
        if not self._addresses:
            return self._lookup_problem or f"this host has no route to any address of {name}"
        # One lost answer is no silence: that replica may be the most advanced, or the one that another command shares.
        waited_s = self._loop.now_s() - max([self._grown_s, *(self._answered_s.get(each, 0) for each in silent)])
        may_pass_over = goal is not Goal.INIT and replicas and waited_s >= GRACE_SETTLES * self._settle_s
        if silent and not may_pass_over:
            reasons = "; ".join(f"{address}: {why}" for address, why in silent.items())
            return f"not every address of {name} answers ({reasons}); start each, or remove its address"
        if not replicas:
            return f"{name} lists only replicas of another service; check that QUORATE_DISCOVER is the replicas' own"
        if busy := [each.name for each in replicas.values() if each.is_busy]:
            return f"{', '.join(busy)} is stopping or restarting"
        for each in replicas.values():
            if each.bucket.problem:
                return f"{each.name} cannot use {each.bucket.url}: {each.bucket.problem}"
        missing = _missing_founders(replicas)
        if missing and goal is Goal.INIT:
            self._addresses += [address for address in missing if address not in self._addresses]
            return (
                f"an earlier command may have started a cluster at {', '.join(missing)}, where its replica no longer "
                "answers; start it, or if it is gone for good, run `quorate init --start-over`"
            )
        restarting = [address for address in missing if address in silent]
        if restarting and self._loop.now_s() + self._settle_s < self._until_s:
            return f"an earlier command may still be starting a cluster at {', '.join(restarting)}"
        is_growing = self._loop.now_s() < self._grown_s + self._settle_s
        if goal is Goal.RECOVER and is_growing and not any(each.has_data for each in replicas.values()):
            return "no replica with data has answered so far"  # a partial lookup may have left it out
        return _why_not_recover(replicas) if goal is Goal.RECOVER else _why_not_start(goal, replicas, name)

    # Steps 2 and 3

    async def _issue(self, plan: Plan, backup: Callable[[], Iterable[bytes]], cluster: int) -> int:
        """Get all pledges, and tell the founder to start; return the charter's id, or raise `_Changed`."""
        replicas = plan.replicas
        founder = replicas[plan.founder]
        overruled = [each for replica in replicas.values() for each in _open_founders(replica)]
        founders = tuple(dict.fromkeys([(founder.incarnation, plan.founder), *overruled]))[:MAX_MEMBERS]
        earlier = [(each.pledge.charter, *each.pledge.overruled) for each in replicas.values() if _open_founders(each)]
        pledge = Pledge(1 + self._random_bits(63), founders, tuple(dict.fromkeys(chain(*earlier)))[:MAX_REPLACED])

        def request(kind: str, replica: Description, **fields: Any) -> dict[str, Any]:
            return {"kind": kind, "pledge": pledge, "version": replica.version, **fields}

        # The founder goes first. So of two commands that have chosen the same one, the loser disturbs nobody else.
        pledges = {at: request(PLEDGE, each, previous=each.pledge.charter) for at, each in replicas.items()}
        await self._require({plan.founder: pledges.pop(plan.founder)})
        await self._require(pledges)

        if plan.goal is Goal.RESTORE:
            began_s = self._loop.now_s()
            offset = 0
            for part in backup():
                for start in range(0, len(part), CHUNK_BYTES):
                    chunk = part[start : start + CHUNK_BYTES]
                    await self._require({plan.founder: request(UPLOAD, founder, offset=offset, chunk=chunk)})
                    offset += len(chunk)
            self._until_s += self._loop.now_s() - began_s

        replaces = [] if plan.goal is Goal.INIT else _replaced_ids(replicas.values(), cluster)
        found = request(FOUND, founder, source=_SOURCES.get(plan.goal, Source.NOTHING).value, replaces=replaces)
        while True:
            outcome = await self._ask_one(plan.founder, found)
            if outcome == CHANGED:  # perhaps by this very request, if its first answer was lost
                outcome = await self._ask_one(plan.founder, {"kind": DESCRIBE})
            if isinstance(outcome, str):
                await self._wait(f"{founder.name} may have started the cluster, but has not confirmed it ({outcome})")
            elif _has_taken_up(outcome, pledge.charter):
                return pledge.charter
            else:
                raise _Changed(f"{founder.name}: {CHANGED}")

    async def _require(self, requests: dict[str, dict[str, Any]]) -> None:
        for address, outcome in (await self._ask_all(requests)).items():
            if isinstance(outcome, str):
                raise _Changed(f"the replica at {address}: {outcome}")

    async def _await_cluster(self, plan: Plan, charter: int) -> str:
        founder = plan.replicas[plan.founder]
        wanted = min(len(plan.replicas), founder.seats)
        if wanted < majority(founder.seats):
            wanted = 1  # the others get their seats once there are enough of them
        while True:
            outcomes = await self._ask_all({address: {"kind": DESCRIBE} for address in plan.replicas})
            own = outcomes[plan.founder]
            if isinstance(own, str) or own.is_busy:
                obstacle = f"{founder.name} is still starting the cluster, and needs no further command; see its log"
            elif own.failure and own.pledge.charter == charter:
                raise FoundingFailed(
                    f"nothing was changed: {founder.name} cannot start the cluster: {own.failure}. If the cause lies "
                    "with that replica, stop it, and run the command again"
                )
            elif own.lineage.charter != charter:
                raise FoundingFailed(f"the new cluster of {founder.name} is gone again; see its log")
            elif not own.is_live or len(own.voters) != 1 or len(own.voters[0]) < wanted:
                obstacle = f"{founder.name} has started the cluster, and the other replicas are still joining it"
            else:
                summary = f"{founder.name} has started the cluster, and {wanted} of its {own.seats} seats are filled"
                return summary if wanted >= majority(own.seats) else f"{summary}; writes resume with more replicas"
            await self._wait(obstacle)

    # Asking and waiting

    async def _ask_all(self, requests: dict[str, dict[str, Any]]) -> dict[str, Description | str]:
        """Ask all at once; return each one's description, or else why there is none."""
        outcomes: dict[str, Description | str] = {}
        has_all = self._loop.event()

        async def ask(address: str) -> None:
            outcomes[address] = await self._ask_one(address, requests[address])
            if len(outcomes) == len(requests):
                has_all.set()

        with ExitStack() as tasks:
            for address in requests:
                tasks.callback(self._loop.spawn(partial(ask, address)))
            await self._loop.wait(has_all, self._timeout_s if requests else 0)
        return {address: outcomes.get(address, "no answer") for address in requests}

    async def _ask_one(self, address: str, request: dict[str, Any]) -> Description | str:
        try:
            answer = await self._ask(address, request)
        except NoAnswer as error:
            return str(error)
        try:
            return str(answer["refused"]) if "refused" in answer else Description.decode(answer)
        except KeyError, TypeError, ValueError:
            return "its answer cannot be read; run the command of the replicas' own release"

    async def _wait(self, obstacle: str) -> None:
        if self._loop.now_s() >= self._until_s:
            raise FoundingFailed(f"after {self._timeout_s:g} s, {obstacle}")
        if obstacle != self._obstacle:
            self._obstacle = obstacle
            self._on_wait(obstacle)
        await self._loop.sleep(self._settle_s / ROUNDS_PER_SETTLE)


def _check_may_start(goal: Goal, replicas: dict[str, Description]) -> None:
    """Raise `ClusterExists` if a cluster is in the way of a command."""
    for each in replicas.values():
        if each.is_live and goal is Goal.INIT:
            raise ClusterExists(f"nothing was changed: the cluster exists already, and {each.name} is a member")
        if each.is_live:
            remedy = "start more replicas if writes are paused"
            if goal is not Goal.RECOVER:
                remedy = "to replace it, first stop all replicas, and start them with empty data directories"
                remedy += ", and with an unused prefix in QUORATE_BUCKET" if each.bucket.url else ""
            raise ClusterExists(f"nothing was changed: the cluster of {each.name} has a leader; {remedy}")
    for each in replicas.values():
        if goal is Goal.INIT and each.bucket.ids:
            raise ClusterExists(
                f"nothing was changed: {each.bucket.url} has a cluster already. See the log of {each.name} for how to "
                "continue it, or give a new service an unused prefix"
            )
        if goal is Goal.INIT and (each.has_data or each.known_ids):
            raise ClusterExists(
                f"nothing was changed: {each.name} {'has' if each.has_data else 'has heard of'} a cluster. If that "
                "does not come back, run `quorate recover` to continue from a replica's data, `quorate restore FILE` "
                "to continue from a backup, or `quorate init --start-over` to give it up"
            )


def _has_majority(replica: Description, present: set[int]) -> bool:
    return all(len(present.intersection(voters)) >= majority(len(voters)) for voters in replica.voters)


def _missing_founders(replicas: dict[str, Description]) -> list[str]:
    """Return the addresses of the replicas that may have started a cluster, and do not answer."""
    present = {each.incarnation for each in replicas.values()}
    return sorted({at for each in replicas.values() for id, at in _open_founders(each) if id not in present})


def _why_not_start(goal: Goal, replicas: dict[str, Description], name: object) -> str:
    seats = max(each.seats for each in replicas.values())
    for each in replicas.values():
        if each.secret_problem:
            raise FoundingFailed(f"nothing was changed: {each.name} refuses to start a cluster: {each.secret_problem}")
    if len(replicas) > MAX_MEMBERS:
        return f"{name} lists {len(replicas)} replicas, and {TOO_MANY_REPLICAS}"
    if len(replicas) < seats:
        return f"a new cluster needs {seats} replicas, and {name} lists {len(replicas)}; start more"
    if goal is Goal.INIT and any(each.is_automatic for each in replicas.values()):
        return "the replicas have join=auto, so they bootstrap their cluster by themselves; see their logs"
    return ""


def _why_not_recover(replicas: dict[str, Description]) -> str:
    survivor = replicas[_choose_founder(Goal.RECOVER, replicas)]
    if not any(each.has_data or each.known_ids for each in replicas.values()):
        raise FoundingFailed(
            "nothing was changed: no replica has any data; run `quorate restore FILE` to start from a backup or, if "
            "the service is new, `quorate init`"
        )
    if not survivor.has_data:
        raise FoundingFailed(
            "nothing was changed: no replica has any data; run `quorate restore FILE` to start from a backup, or "
            "`quorate init --start-over` to start empty. After an earlier recovery, `quorate backup` can also read the "
            f"folder {REPLACED}… in a replica's data directory"
        )
    if _has_majority(survivor, {each.incarnation for each in replicas.values()}):
        return "a majority of the voters answers, so they need no recovery; if they elect no leader, see their logs"
    _, last_index = survivor.log
    for bucket in (each.bucket for each in replicas.values()):
        if last_index < bucket.backup_index and {*survivor.clusters[:2]} & {*bucket.ids}:
            raise FoundingFailed(
                f"nothing was changed: the newest backup has writes that every survivor lacks; run `quorate restore "
                f"{bucket.url}`"
            )
    return ""


def _choose_founder(goal: Goal, replicas: dict[str, Description]) -> str:
    by_name = sorted(replicas, key=lambda address: (replicas[address].is_witness, replicas[address].name))
    if goal is not Goal.RECOVER:
        return by_name[0]
    replaced = {id for each in replicas.values() for id in each.lineage.replaces}

    def progress(address: str) -> tuple[bool, bool, tuple[int, int]]:
        replica = replicas[address]
        return replica.has_data, replica.clusters[0] not in replaced, replica.log

    return max(by_name, key=progress)


def _open_founders(replica: Description) -> tuple[tuple[int, str], ...]:
    """Return the replicas that may have started a cluster of which this one has not heard."""
    is_resolved = replica.failure or replica.pledge.charter == replica.lineage.charter
    return () if is_resolved else replica.pledge.founders


def _replaced_ids(replicas: Iterable[Description], cluster: int) -> list[int]:
    """Return the ids of all clusters that exist or may, the most recent first."""
    replicas = list(replicas)
    ids = [cluster, *(id for each in replicas for id in each.bucket.ids)]
    ids += [*(each.clusters[0] for each in replicas), *(each.pledge.charter for each in replicas)]
    ids += [id for each in replicas for id in (*each.known_ids, *each.pledge.overruled)]
    return [id for id in dict.fromkeys(ids) if id][:MAX_REPLACED]


def _has_taken_up(founder: Description, charter: int) -> bool:
    """Whether a founder has started the cluster of a charter, is about to, or has tried."""
    is_trying = founder.pledge.charter == charter and (founder.is_busy or bool(founder.failure))
    return is_trying or founder.lineage.charter == charter


def _is_covered(plan: Plan, agreed: Plan) -> bool:
    """Whether a plan gives up no more than the one that the user has seen."""
    known = {id for each in agreed.replicas.values() for id in each.known_ids}
    if any(id not in known for each in plan.replicas.values() for id in each.known_ids):
        return False
    if plan.goal is Goal.RECOVER and plan.replicas[plan.founder].log < agreed.replicas[agreed.founder].log:
        return False
    return plan.silent.keys() <= agreed.silent.keys()


def _state(replica: Description) -> str:
    if not replica.has_data:
        return "empty"
    term, index = replica.log
    age = "" if replica.silent_ms < 0 else f", and was last up to date {replica.silent_ms / 1000:,.0f} s ago"
    return f"has everything up to term {term:,}, entry {index:,}{age}"
