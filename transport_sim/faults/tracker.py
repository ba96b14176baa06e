"""Follows the states and faults of `states.py` through a run, and counts those that overlap."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import Any

from quorate.raft.members.releases import PLAN, REPORT, ReleaseNote
from quorate.raft.messages import Heartbeat
from quorate.transport_sim.cluster import Cluster
from quorate.transport_sim.world.host import Host
from quorate.typed.releases.reports import decode_plan, decode_report

from . import partitions
from .states import FAULTS, STATES, Signal, State

ROUTINE = 30
"""After this many occurrences, a state's pairs are counted only if something rarer has begun since. That saves time."""

_DECODERS: dict[int, Callable[[bytes], object]] = {PLAN: decode_plan, REPORT: decode_report}


@dataclass(slots=True)
class Moment:
    """One occurrence of a state.

    Attributes:
        actor: the host's actor when it began.
        signal: the event, message or word that began it.
        counterpart: the id of the other member in it, if any.
        process: the worker that gave the signal, if any.
    """

    state: State
    host: Host
    actor: object
    signal: Any
    counterpart: str | None
    process: Any

    def holds(self) -> bool:
        state = self.state
        if state.needs_node and self.host.actor is not self.actor:
            return False
        if self.process is not None and not self.process.is_alive:
            return False
        return state.holds is None or bool(state.holds(self.host))


class Tracker:
    """Listens to the signals of a cluster, without affecting it.

    Attributes:
        seen: how often each state has begun.
        pairs: see `Result.pairs`.
        listeners: called with each state that begins. The node is in the middle of a batch then.
    """

    def __init__(self, cluster: Cluster) -> None:
        self.seen: Counter[str] = Counter()
        self.pairs: Counter[tuple[str, str]] = Counter()
        self.listeners: list[Callable[[Moment], None]] = []
        self._hosts = {host.id: host for host in cluster.hosts}
        self._moments: dict[Host, dict[str, Moment]] = {host: {} for host in cluster.hosts}  # some may no longer hold
        self._counted: set[tuple[Host, str]] = set()  # since the last fault, or state that is not routine, began
        self._rules: dict[Signal, tuple[list[str], list[State]]] = {}  # what a signal ends, and what it begins
        self._heartbeat: object = None
        for state in (STATES | FAULTS).values():
            for signal in state.ends:
                self._rules.setdefault(signal, ([], []))[0].append(state.name)
            for signal in state.begins:
                self._rules.setdefault(signal, ([], []))[1].append(state)
        for host in cluster.hosts:
            host.notice = host.disk.notice = partial(self._notice, host)
        cluster.network.on_fault = self._on_link_fault
        cluster.network.on_cut = self._on_cut

    def current(self, host: Host, name: str) -> Moment | None:
        """Return the occurrence of a state that is in progress on a host, if any."""
        moment = self._moments[host].get(name)
        return moment if moment is not None and moment.holds() else None

    def _notice(self, host: Host, signal: Any, receiver: str | None = None, process: object = None) -> None:
        kind = type(signal)
        if kind is Heartbeat:  # a round counts once
            heartbeat = (host, signal.term, signal.round)
            if heartbeat == self._heartbeat:
                return
            self._heartbeat = heartbeat
            receiver = None
        elif kind is ReleaseNote and signal.kind in _DECODERS:
            signal = _DECODERS[signal.kind](signal.content)
            kind = type(signal)
        rule = self._rules.get(signal if kind is str else kind)
        if rule is None or not host.starts:
            return
        ended, begun = rule
        moments = self._moments[host]
        for name in ended:
            if name in moments:
                del moments[name]
        for state in begun:
            if state.when is not None and not state.when(signal):
                continue
            is_new = not self.current(host, state.name) if state.holds is None else state.holds(host)
            if (is_new or state.name in FAULTS) and (host.actor is not None or not state.needs_node):
                other = getattr(signal, state.counterpart) if state.counterpart else receiver or host.node.role.leader
                self._begin(Moment(state, host, host.actor, signal, other, process))

    def _begin(self, moment: Moment) -> None:
        name = moment.state.name
        if name in FAULTS:
            self._count(moment)
            if moment.holds():
                self._moments[moment.host][name] = moment
                self._counted.clear()
            return
        self.seen[name] += 1
        if self.seen[name] <= ROUTINE:
            self._counted.clear()
        if (moment.host, name) not in self._counted:
            self._counted.add((moment.host, name))
            self._count(moment)
        self._moments[moment.host][name] = moment
        for listener in self.listeners:
            listener(moment)

    def _count(self, moment: Moment) -> None:
        name = moment.state.name
        for earlier in self._in_progress_beside(moment):
            if earlier not in FAULTS:
                if earlier != name:
                    self.pairs[earlier, name] += 1
            elif name not in FAULTS:
                self.pairs[name, earlier] += 1

    def _in_progress_beside(self, new: Moment) -> list[str]:
        """Return what is in progress on a member and its counterpart, or involves the member. Forget what has ended."""
        names = []
        for host, moments in self._moments.items():
            is_involved = host is new.host or host.id == new.counterpart
            for name, moment in tuple(moments.items()):
                if (is_involved or moment.counterpart == new.host.id) and name not in names:
                    if moment.holds():
                        names.append(name)
                    else:
                        del moments[name]
        return names

    def _on_link_fault(self, kind: str, link: tuple[str, str]) -> None:
        sender, receiver = link
        if receiver in self._hosts:
            self._notice(self._hosts[receiver], kind, sender)

    def _on_cut(self, links: partitions.Links) -> None:
        kind = partitions.kind_of(links, [id for id, host in self._hosts.items() if host.actor is not None])
        for id, host in self._hosts.items():
            self._notice(host, "heal")
            if any(id in link for link in links):
                self._notice(host, kind)
