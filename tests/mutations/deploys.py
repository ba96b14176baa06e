"""Deliberate bugs in the deploys of typed machines (contract T4, T5, T6, M16)."""

from __future__ import annotations

from .mutation import STORIES, Mutation, in_core

_REPLAYS = "tests/deploys/test_replays.py"
_VETOES = "tests/typed/test_vetoes.py"
_HEALING = "tests/typed/test_healing.py"
_DIGESTS = "tests/typed/test_digests.py"


def _in_replay(name: str, before: str, after: str, test: str = "") -> Mutation:
    return Mutation(name, (("quorate/typed/safety/replay_check.py", before, after),), test)


def _in_release(name: str, before: str, after: str) -> Mutation:
    return Mutation(name, (("quorate/typed/releases/in_force.py", before, after),))


def _in_audit(name: str, before: str, after: str) -> Mutation:
    return Mutation(name, (("quorate/typed/safety/audit.py", before, after),), _HEALING)


def _in_project(name: str, before: str, after: str) -> Mutation:
    return Mutation(name, (("quorate/typed/releases/project.py", before, after),), "tests/typed/test_projects.py")


DEPLOYS = (
    _in_project("name covers only the modules that are loaded", "if self.folder and not _is_", "if False and not _is_"),
    _in_project("process takes the name of files that it has not loaded", "if file in loaded:", "if False:"),
    _in_project("command imports a module that a deploy has replaced", "elif self._imports_late and", "elif False and"),
    Mutation(
        "leader keeps a waiting caller uninformed",
        (("raft/driver/server.py", "rollout.refusal or now", "rollout.refusal and now"),),
        "tests/deploys/test_waiting_callers.py",
    ),
    Mutation(
        "audit heals towards the majority of states, whatever the replays say",
        (
            (
                "raft/members/checksum_comparison.py",
                "                    return table\n",
                "                    return self.usual\n",
            ),
        ),
        _HEALING,
    ),
    Mutation(
        "replica heals on a verdict that no audit has confirmed",
        (
            (
                "quorate/typed/safety/checksums.py",
                "elif kind == STATE and is_compared",
                "elif is_compared",
            ),
        ),
        _HEALING,
    ),
    _in_audit(
        "audit replays from the newest snapshot", "self._bases[-1:] + self._newest_base()", "self._newest_base()"
    ),
    _in_audit(
        "audit that is repeated starts from a snapshot with the difference",
        "self._checksums.audited is not None or ",
        "",
    ),
    _in_audit(
        "audit asks for entries that an installed snapshot has replaced",
        "self._keep([])  # the leader's snapshot",
        "pass  # the leader's snapshot",
    ),
    Mutation(
        "class not checked against the noted schema",
        (("quorate/typed/safety/foresight.py", "if noted_schema is not None:", "if False:"),),
    ),
    _in_replay(
        "edited class starts although it changes a replayed result",
        "        if not self.accepts_results:\n",
        "        if self.accepts_results:\n",
        _REPLAYS,
    ),
    _in_release(
        "replica keeps a state that contradicts a recorded result",
        "        self.trust = self.trust.contradicted(Contradiction(index, what))\n",
        "",
    ),
    _in_replay(
        "holder's replay may change an effect",
        "if noted >> RESULT_BITS != replayed >> RESULT_BITS:",
        "if False:",
        _REPLAYS,
    ),
    _in_replay(
        "other code may change a result if the effect is the same",
        " or not self._release.trust.is_authoritative:",
        ":",
        _REPLAYS,
    ),
    Mutation(
        "command runs before the first switch",
        (("raft/driver/server.py", "bool(self._machine.awaits_first_switch) or ", ""),),
        _VETOES,
    ),
    Mutation(
        "contradiction speaks only against the replica's own code",
        (("quorate/typed/releases/switching.py", " or id in self.reports)", ")"),),
        _VETOES,
    ),
    Mutation(
        "holder whose replay differs takes the state of a minority",
        (("quorate/typed/releases/switching.py", "if veto := self._veto():", 'if veto := "":'),),
        _VETOES,
    ),
    _in_replay(
        "replay that is refused notes its own results",
        "self._withheld += outcomes\n",
        "self._unwritten += outcomes\n",
        _REPLAYS,
    ),
    Mutation(
        "provisional state is saved",
        (("quorate/typed/guards.py", "if not self._release.trust.is_certain:\n", "if False:\n"),),
    ),
    in_core(
        "provisional state answers a linearizable read",
        "driver/certain_reads",
        "return release.trust.is_certain and not (",
        "return not (",
        "tests/transport_sim/test_scenarios_stops.py",
    ),
    _in_release(
        "seal vouches for any state with the right results",
        "seal.matches(own, digest.results)",
        "seal.matches(seal.state, digest.results)",
    ),
    in_core(
        "clean stop does not ask for a snapshot",
        "driver/last_snapshot",
        "            node.snapshots.goal = goal\n",
        "",
    ),
    Mutation(
        "leader forgets the records of an absent replica",
        (("quorate/typed/releases/switching.py", "self._evidence |= ", "self._evidence = "),),
        "tests/typed/test_switches.py",
    ),
    Mutation(
        "alarm fires during the last snapshot",
        (("raft/driver/server.py", "return not is_stopping and bool(", "return bool("),),
        "tests/deploys/test_scripted.py",
    ),
    Mutation(
        "holder with a stalled disk counts as absent",
        (("quorate/typed/releases/switching.py", "is_heard or is_stalled or", "is_heard or"),),
        "tests/typed/test_switches.py",
    ),
    Mutation(
        "candidate with a stalled disk ignores the leader's plan",
        (("raft/members/releases.py", "not in (PLAN, PRESENT)", "!= PRESENT"),),
        "tests/typed/test_switches.py",
    ),
    Mutation(
        "first command of a term passes the fence",
        (
            ("raft/driver/server.py", "self._prepare_term(now)", "pass"),
            (
                "raft/driver/actor.py",
                "        commands = list(proposal.commands)\n",
                "        self._prepare_term(now)\n        commands = list(proposal.commands)\n",
            ),
        ),
        "tests/typed/test_switches.py",
    ),
    in_core(
        "schema waits for the class of a witness",
        "members/poll",
        " and one not in configuration.witnesses]",
        "]",
    ),
    in_core(
        "late report counts for the next comparison",
        "members/tally",
        "if index < self.index:",
        "if False:",
        "tests/transport_sim/drills/unwrapped/test_disputes.py",
    ),
    in_core(
        "response outlasts its round of the poll",
        "members/poll",
        "is not None\n        self._responses = {}\n",
        "is not None\n",
        "tests/raft/test_poll.py",
    ),
    in_core(
        "no verdict on a member that differs from the majority",
        "members/checksum_comparison",
        "        if not (differing or (majority is not None",
        "        if not ((differing and majority is None) or (majority is not None",
        STORIES,
    ),
    Mutation(
        "shared chunks of a digest outlive the next command",
        (("quorate/typed/machine.py", "        inside.digested = None\n", ""),),
        _DIGESTS,
    ),
    Mutation(
        "shared chunks of a digest that has failed make a short snapshot",
        (("quorate/typed/snapshots.py", "            self._error = error\n", ""),),
        _DIGESTS,
    ),
    Mutation(
        "shared chunks give a seal at level 7 another encoding",
        (("quorate/typed/hooks.py", "if not replica.transactions.are_on:", "if False:"),),
        _DIGESTS,
    ),
    Mutation(
        "shared chunks are sealed at a higher level than their mark's",
        (("quorate/typed/releases/switching.py", "if is_outdated or not", "if not"),),
        "tests/deploys/test_harmless_switch.py",
    ),
    Mutation(
        "now() follows a new leader's clock backwards",
        (("quorate/typed/wall_time.py", "- stamp_ms, self._wall_ms, payload", "- stamp_ms, 0, payload"),),
    ),
)
