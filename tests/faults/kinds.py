"""The kinds of fault. Each starts, lasts for a while, ends, and reports its effect.

A fault is a function of the cluster, a duration in seconds and a random source. Several may be active at once.
It returns a description of what it did, or raises `NotDone` if it could not be injected.
"""

import signal
import subprocess
import sys
from itertools import permutations

import gevent

from quorate.raft.errors import RaftError
from tests.faults.cluster import CLIENT_HOSTS
from tests.faults.conditions import Changing, Cut, Out, Poor
from tests.faults.disk_kinds import failing_disk, full_disk, hanging_disk, power_loss, slow_disk, slow_disks
from tests.faults.victims import WITHIN_S, NotDone, leader_or_any, names, taken
from tests.support.daemons import CHECKOUT, CLEAN_ENV
from tests.support.timeouts import ScaledDeadline


def kill(cluster, lasts_s, chance):
    """kill -9, sometimes of all at once, and a restart."""
    running = [member for member in cluster.members.values() if member.shall_run]
    how = chance.random()
    if how < 0.5:
        victims = [cluster.leader() or chance.choice(running)]
    elif how < 0.7:
        victims = [chance.choice(running)]
    else:
        victims = chance.sample(running, len(running) if how > 0.85 else max(1, len(running) - 1))
    with taken(victims) as hit:
        for member in hit:
            member.kill()
        cluster.stay(lasts_s * chance.random())
        for member in hit:
            member.start()
            gevent.sleep(chance.uniform(0, 0.3))
    return f"kill -9 of {names(hit)}"


def freeze(cluster, lasts_s, chance):
    """SIGSTOP for longer than an election timeout can be, and SIGCONT."""
    member = leader_or_any(cluster, chance)
    with cluster.held(member) as held:
        if not held or not member.shall_run:
            raise NotDone("others are at work on it")
        with cluster.conditions.during(Out(member.id)):
            member.signal(signal.SIGSTOP)
            cluster.stay(max(lasts_s, 2.5))
            member.signal(signal.SIGCONT)
    return f"{member.id} was frozen"


def partition(cluster, lasts_s, chance):
    """Two sides that do not hear each other; rather the leader than others is on the smaller one, with some clients."""
    hosts = [*cluster.members, *CLIENT_HOSTS]
    side = {
        leader_or_any(cluster, chance).id,
        chance.choice(CLIENT_HOSTS),
        *chance.sample(hosts, chance.randint(0, 1)),
    }
    pairs = [(a, b) for a, b in permutations(hosts, 2) if (a in side) != (b in side)]
    return _lose(cluster, pairs, lasts_s, "+".join(sorted(side)))


def one_way(cluster, lasts_s, chance):
    """A member is not heard by the others, or does not hear them."""
    member = leader_or_any(cluster, chance).id
    others = [other for other in (*cluster.members, *CLIENT_HOSTS) if other != member]
    others = others if chance.random() < 0.5 else chance.sample(others, chance.randint(2, len(others)))
    if chance.random() < 0.5:
        return _lose(cluster, [(member, other) for other in others], lasts_s, f"from {member}")
    return _lose(cluster, [(other, member) for other in others], lasts_s, f"to {member}")


def bridge(cluster, lasts_s, chance):
    """Two groups of members reach one in the middle, and not each other."""
    members = sorted(cluster.counted)
    if len(members) < 3:
        raise NotDone("it takes three members")
    middle, *others = chance.sample(members, len(members))
    left = others[: len(others) // 2]
    pairs = [(a, b) for a, b in permutations(others, 2) if (a in left) != (b in left)]
    return _lose(cluster, pairs, lasts_s, f"{'+'.join(left)} | {middle} | the others")


def loss(cluster, lasts_s, chance):
    """30 % of the packets are lost: of one member, or of all."""
    hosts = [*cluster.members, *CLIENT_HOSTS]
    member = chance.choice([None, *cluster.counted])
    pairs = [(a, b) for a, b in permutations(hosts, 2) if member in (None, a, b)]
    return _lose(cluster, pairs, lasts_s, f"of {member or 'all'}", percent=30)


def delay(cluster, lasts_s, chance):
    """What two members say to each other comes late: by a large part of an election timeout."""
    pair = chance.sample(sorted(cluster.counted), 2)
    delay_ms = chance.choice((50, 200, 500, 900))
    diversions, relays = [], []
    for sender, receiver in (pair, pair[::-1]):
        host, _, port = cluster.members[receiver].address.rpartition(":")
        command = [*cluster.lan.within(sender), sys.executable, "-m", "tests.faults.relay", host, port, str(delay_ms)]
        environment = {**CLEAN_ENV, "PYTHONPATH": str(CHECKOUT)}
        relays.append(subprocess.Popen(command, cwd=CHECKOUT, env=environment, stdout=subprocess.PIPE, text=True))
    with cluster.conditions.during(Poor(*pair), Poor(*pair[::-1])):
        try:
            for relay, (sender, receiver) in zip(relays, (pair, pair[::-1]), strict=True):
                _line(relay)
                port = cluster.members[receiver].address.rpartition(":")[2]
                diversions.append(cluster.lan.divert(sender, receiver, port))
            cluster.stay(lasts_s)
        finally:
            for diversion in diversions:
                diversion.remove()
            for relay in relays:
                relay.terminate()
    passed = [int(_line(relay)) for relay in relays]
    for relay in relays:
        relay.wait()
        relay.stdout.close()
    if not all(passed):
        raise NotDone(f"the relays passed on {passed} bytes")
    return f"{'-'.join(pair)} by {delay_ms} ms, {sum(passed)} bytes"


def rolling(cluster, lasts_s, chance):
    """SIGTERM for one member after the other, each of which is ready before the next one's turn comes."""
    done = []
    for member in chance.sample(sorted(cluster.members.values(), key=lambda each: each.id), len(cluster.members)):
        with cluster.held(member, WITHIN_S) as held:
            if not held or not member.shall_run:
                continue
            member.stop()
            member.start()
            done.append(member)
            deadline = ScaledDeadline(WITHIN_S)
            while member.id in cluster.counted and not deadline.expired:
                if cluster.statuses().get(member.id, {}).get("ready"):
                    break
                gevent.sleep(0.1)
    if len(done) < len(cluster.counted):
        raise NotDone(f"only {names(done)} were restarted")
    return f"{names(done)} were restarted in good order"


def churn(cluster, lasts_s, chance):
    """A member is added if there are only three; one is removed, loses its disk, and is added again."""
    with cluster.conditions.during(Changing()):
        return _churn(cluster, chance)


def _churn(cluster, chance):
    deadline = ScaledDeadline(WITHIN_S)
    told = []
    for member in [member for member in cluster.members.values() if member.id not in cluster.counted]:
        with cluster.held(member, WITHIN_S) as held:
            if held:
                _added(cluster, member, deadline, chance, told)
    member = leader_or_any(cluster, chance)
    with cluster.held(member, WITHIN_S) as held:
        if not held:
            raise NotDone(f"others are at work on {member.id}; {', '.join(told)}")
        try:
            cluster.remove(member, deadline)
        except RaftError as error:
            raise NotDone(f"{member.id} was not removed: {error}") from error
        member.kill()
        member.wipe()
        member.start()
        told.append(f"{member.id} was removed")
        _added(cluster, member, ScaledDeadline(WITHIN_S), chance, told)
    return ", ".join(told)


def _added(cluster, member, deadline, chance, told):
    learner_first = chance.random() < 0.5
    try:
        cluster.add(member, deadline, learner_first)
    except RaftError as error:
        raise NotDone(f"{', '.join([*told, member.id])} was not added: {error}") from error
    told.append(f"{member.id} was added{' and promoted' if learner_first else ''}")


KINDS = {
    each.__name__: each
    for each in (
        *(kill, freeze, partition, one_way, bridge, loss, delay, rolling, churn),
        *(slow_disk, slow_disks, hanging_disk, failing_disk, full_disk, power_loss),
    )
}
LASTING = ("slow_disk", "hanging_disk", "full_disk")  # one of them comes first, and for long
ALONE = ("full_disk", "rolling", "churn", "delay")  # at first: others could prevent them


def _lose(cluster, pairs, lasts_s, what, percent=100):
    wrong = Cut if percent == 100 else Poor
    with cluster.conditions.during(*(wrong(*pair) for pair in pairs)):
        lost = cluster.lan.lose(pairs, percent)
        try:
            cluster.stay(lasts_s)
        finally:
            packets = lost.remove()
    if not packets:
        raise NotDone("no packet was lost")
    return f"{what}: {packets} packets lost"


def _line(process):
    """The next line that a process says; greenlets run meanwhile."""
    return gevent.get_hub().threadpool.apply(process.stdout.readline)
