"""What a member notes and shares, and how a restart prepares and checks its replay. The tests write the log."""

from contextlib import nullcontext
from types import SimpleNamespace
from unittest.mock import patch

import pytest

from quorate.actors.accepted_changes import RESULTS, SKIPPED
from quorate.actors.errors import ReplayDiffers, SchemaDiffers
from quorate.actors.machine import with_sessions
from quorate.raft.entries import COMMAND, NOOP, Entry
from quorate.raft.features import RELEASE_LEVEL, SCHEMA_LEVEL, TRANSACTION_LEVEL
from quorate.raft.log import Log
from quorate.raft.machines.session_commands import plain, set_schema, stamp
from quorate.raft.machines.session_table import INVALID, SessionLimits
from quorate.raft.members import releases
from quorate.raft.membership import Configuration, Configurations
from quorate.runtime.memory import MemoryNotes
from quorate.typed.guards import CheckedMachine, Guards
from quorate.typed.releases.entries import encode
from quorate.typed.safety.checksums import RESULT_BITS
from quorate.typed.safety.notebook import DIGEST, ENTRY, OUTCOME, SCHEMA, Notebook
from quorate.typed.safety.recorder import FLUSH_MS
from tests.support.logs import captured_log
from tests.typed.releases import request
from tests.typed.rollouts import DEARER, SHOP, compiled

pytestmark = pytest.mark.contract("T4", "T5")

ELECTION_MS = 1000
RESULT, EFFECT = 1, 1 << RESULT_BITS  # a bit in each part of an outcome's checksum
WITHOUT_TIP = SHOP.replace("def tip", "def donate")
WITH_REFUND = SHOP + "\n    @command\n    def refund(self) -> None:\n        self.total = -1\n"


class Member:
    """The guards of n1 around a real machine and a real log. Of its node, only the data is there."""

    def __init__(self, source=SHOP, entries=(), notes=b"", *, level=TRANSACTION_LEVEL, base=0, **options):
        ids = ("n1",) if options.pop("is_alone", False) else ("n1", "n2", "n3")
        configuration = Configuration(ids, incarnations=dict.fromkeys(ids, 1), feature_level=level)
        self.level = level
        self.log = Log(entries[base:], base, min(base, 1), 0, Configurations(base, configuration))
        self.sent = []
        self.node = SimpleNamespace(
            id="n1",
            term=2,
            now=0,
            leading=None,
            log=self.log,
            configuration=configuration,
            config=SimpleNamespace(election_timeout_ms=ELECTION_MS, max_entry_bytes=1 << 20),
            snapshots=SimpleNamespace(newest=None, restoring=None),
            outbox=SimpleNamespace(send_in_term=lambda *sent: self.sent.append(sent)),
        )
        self.file = MemoryNotes()
        self.file.replace(notes)
        self.machine = compiled(source)()
        self.typed = self.machine.__quorate__
        self.sessions = with_sessions(self.machine, SessionLimits())
        self.sessions.follow_levels(lambda index: level)
        kind = CheckedMachine if options.pop("is_tool", False) else Guards
        self.guards = kind(self.node, self.sessions, self.sessions, self.file, **options)
        self.replay = self.guards.replay

    @property
    def recorder(self):
        return self.guards.recorder

    @property
    def notes(self):
        """What a restart would find."""
        return Notebook(self.file)

    def command(self, word):
        """Return the command for a word of a script."""
        match word:
            case "schema":
                return set_schema(self.typed.schema.adoption([]))
            case "switch":
                return self.typed.switch_command()
            case "other":
                return encode(self.typed.release.own_switch(self.typed)._replace(code=b"other"))
            case "stamp":
                return stamp()
            case "pay" | "tip":
                return plain(request(self.machine, word, 100))
        return plain(request(self.machine, word))

    def run(self, script):
        """Append and apply an entry for each word."""
        for word in script.split():
            self.log.append(self.log.last_term or 1, COMMAND, self.command(word))
            self.apply()
        return self

    def apply(self, last=None):
        """Apply the log, or its entries up to an index; return the last reply."""
        reply = None
        for index in range(self.log.applied_index + 1, (last or self.log.last_index) + 1):
            reply = self.guards.apply(self.log.entry(index))
            self.log.applied_index = index
        return reply

    def truncate(self, index):
        """Let a new leader replace the entries from an index on with one of its own."""
        self.log.merge((Entry(index, 2, COMMAND, stamp()),), "n2")

    def forge(self, bit, *indexes):
        """Change noted outcomes, as if the machine had read a file that has since been edited."""
        self.recorder.flush()
        for index in indexes:
            term, checksum = self.notes.found[index]
            self.recorder.add_shared(OUTCOME.pack(index, term, checksum ^ bit))
        return self

    def restart(self, source=SHOP, *, last=None, has_notes=True, **options):
        """Return the next process, which has applied nothing. It has lost the entries after `last`."""
        self.recorder.flush()
        entries = list(map(self.log.entry, range(1, (last or self.log.last_index) + 1)))
        return Member(source, entries, self.file.read() if has_notes else b"", level=self.level, **options)


def running(script="", **options):
    """Return a member that has ended its replay, and then applied a script."""
    member = Member(**options)
    member.replay.end()
    return member.run(script)


@pytest.fixture
def lines():
    with captured_log() as lines:
        yield lines


def containing(text, lines):
    return [line for line in lines if text in line]


# The schemas in the stored log


@pytest.mark.parametrize(
    ("level", "kind", "wrap", "is_foreseen"),
    [
        (SCHEMA_LEVEL, COMMAND, set_schema, True),
        (SCHEMA_LEVEL - 1, COMMAND, set_schema, False),
        (SCHEMA_LEVEL, COMMAND, plain, False),
        (SCHEMA_LEVEL, NOOP, set_schema, False),
    ],
)
def test_only_a_valid_schema_entry_hides_newer_commands_from_the_replay(level, kind, wrap, is_foreseen):
    schema = Entry(2, 1, kind, wrap(Member().typed.schema.adoption([])))
    refund = Entry(1, 1, COMMAND, Member(WITH_REFUND).command("refund"))
    member = Member(WITH_REFUND, [refund, schema], level=level)
    member.apply(1)

    assert member.machine.total == (0 if is_foreseen else -1)


@pytest.mark.parametrize(
    ("script", "level", "base", "expects_switch"),
    [
        ("schema", RELEASE_LEVEL, 0, True),
        ("schema", SCHEMA_LEVEL, 0, False),
        ("stamp schema", RELEASE_LEVEL, 1, False),
        ("schema switch", RELEASE_LEVEL, 1, True),
        ("schema switch", SCHEMA_LEVEL, 1, False),
    ],
)
def test_rules_of_a_switch_apply_if_the_log_has_one_or_begins_at_its_level(script, level, base, expects_switch):
    member = running(script, level=level).restart(base=base, has_notes=False)

    assert member.typed.schema.expects_switch is expects_switch


def test_class_that_does_not_fit_the_noted_schema_is_refused_although_the_log_has_lost_it():
    with pytest.raises(SchemaDiffers, match="total"):
        running("stamp schema", level=SCHEMA_LEVEL).restart(SHOP.replace("total: int", "total: str"), last=1)


@pytest.mark.parametrize("notice", [Member.apply, lambda member: member.replay.check_end()], ids=["entry", "end"])
def test_truncated_schema_stops_hiding_newer_commands(notice):
    member = running("stamp schema").restart(WITH_REFUND)
    assert not member.guards.foresight.is_misled
    member.truncate(2)
    assert member.guards.foresight.is_misled

    notice(member)

    assert not member.guards.foresight.is_misled
    assert member.run("refund").machine.total == -1


def test_truncation_misleads_no_replica_that_has_a_schema_in_force():
    member = running("schema schema").restart()
    member.apply(1)
    member.truncate(2)

    assert not member.guards.foresight.is_misled


def spare_of(member, source=SHOP):
    """Return a spare replica's machine and its sessions."""
    machine = compiled(source)()
    return machine, member.guards.foresight.spare(lambda: with_sessions(machine, SessionLimits()))


def test_spare_replica_starts_from_the_defaults_of_the_first_schema():
    edited = SHOP.replace("total: int", "total: int = 5")
    machine, _ = spare_of(running("schema").restart(edited, has_notes=False), edited)

    assert machine.total == 0


def test_spare_replica_follows_the_skipped_entries_and_the_feature_levels_of_its_member():
    member = running("pay schema", level=SCHEMA_LEVEL - 1).restart()
    member.sessions.skipped[1] = 1
    _, spare = spare_of(member)

    assert [spare.apply(member.log.entry(index)).outcome for index in (1, 2)] == [INVALID, INVALID]


# Writing the notes


def test_abandoned_notes_stay_empty():
    member = running("pay")
    member.guards.forget()
    member.recorder.flush()

    assert member.file.read() == b""


def test_schema_is_noted_at_once_and_encoded_only_when_it_changes():
    member = running("schema")
    member.recorder.deadline(0)
    assert member.notes.get(SCHEMA) == member.typed.saved_schema()

    with patch.object(type(member.typed), "saved_schema", side_effect=AssertionError):
        member.run("pay").recorder.flush()


def test_unfinished_replay_keeps_the_noted_schema():
    before = running("stamp schema")
    member = before.restart()
    member.apply(1)
    member.recorder.flush()

    assert member.notes.get(SCHEMA) == before.typed.saved_schema()


def test_idle_leader_notes_nothing_before_its_replay_has_ended():
    member = running("schema").restart(has_notes=False)
    member.apply()
    member.node.leading = object()

    assert (member.recorder.deadline(0), member.file.read()) == (None, b"")


def test_leader_notes_an_outcome_at_once():
    member = running()
    member.recorder.flush()
    member.node.leading = object()

    assert (member.run("pay").recorder.deadline(0), list(member.notes.found)) == (None, [1])


def test_follower_notes_its_outcomes_in_a_batch_that_later_ones_do_not_delay():
    member = running()
    recorder = member.recorder
    recorder.flush()
    assert recorder.deadline(0) is None
    due_ms = 10 + FLUSH_MS
    for now in 10, 20:
        member.run("pay")
        assert recorder.deadline(now) == due_ms

    recorder.settle(due_ms - 1)
    assert not member.notes.found
    recorder.settle(due_ms)
    assert (list(member.notes.found), recorder.deadline(due_ms)) == ([1, 2], None)


def test_each_snapshot_trims_the_notes_once():
    member = running()
    for _ in range(2):
        member.run("pay").recorder.flush()
    member.node.snapshots.newest = SimpleNamespace(index=1)
    member.recorder.deadline(0)
    assert list(member.notes.found) == [2]

    with patch.object(MemoryNotes, "replace", side_effect=AssertionError):
        member.recorder.deadline(0)


def test_provisional_outcomes_are_compared_and_not_noted():
    member = running("schema switch pay other pay")
    member.recorder.flush()

    assert (list(member.notes.found), list(member.guards.evidence.replayed)) == ([3], [(5, 1)])


@pytest.mark.parametrize(
    ("source", "applied", "index", "is_noted"),
    [(SHOP, 2, 2, True), (SHOP, 2, 3, False), (SHOP, 1, 1, False), (WITHOUT_TIP, 2, 2, False)],
    ids=["verified", "not in the log", "replaying", "has skipped"],
)
def test_digest_is_noted_only_for_a_known_entry_after_a_complete_replay(source, applied, index, is_noted):
    member = running("tip pay").restart(source, has_notes=False)
    member.apply(applied)
    member.recorder.note_digest(index, b"table")

    assert member.notes.get(DIGEST) == (ENTRY.pack(index, 1) + b"table" if is_noted else None)


# Sharing outcomes


def receivers(member):
    """Apply a call, and return the members that are sent its outcome."""
    member.sent.clear()
    assert member.run("pay").recorder.flush() is bool(member.sent)
    index = member.log.last_index
    for _, note in member.sent:
        assert (note.kind, note.content) == (releases.RESULTS, OUTCOME.pack(index, *member.notes.found[index]))
    return [id for id, _ in member.sent]


@pytest.mark.parametrize(
    ("leading", "others", "expected"), [(1, ["n1", "n3"], ["n3"]), (1, [], []), (None, ["n3"], [])]
)
def test_only_the_leader_sends_outcomes_and_only_to_replicas_with_other_code(leading, others, expected):
    member = running()
    member.node.leading = leading
    member.recorder.others = others

    assert receivers(member) == expected


def test_leader_sends_outcomes_to_all_replicas_for_an_election_timeout_in_each_term():
    member = running("schema switch")
    member.node.leading = object()
    member.recorder.others = ["n3"]
    for term, began_ms in (2, 100), (3, 5000):
        member.node.term = term
        for elapsed_ms, expected in (0, ["n2", "n3"]), (ELECTION_MS - 1, ["n2", "n3"]), (ELECTION_MS, ["n3"]):
            member.node.now = began_ms + elapsed_ms
            assert receivers(member) == expected


def test_outcome_from_the_leader_is_noted_and_contradicts_a_provisional_one():
    member = running("schema other pay")
    member.recorder.flush()
    member.recorder.add_shared(OUTCOME.pack(3, 1, 8))

    assert (member.notes.found, member.typed.release.trust.contradiction) == ({3: (1, 8)}, (3, "its result"))


# The outcomes of a replay


def test_replay_returns_the_same_replies_and_notes_nothing_twice():
    before = running()
    before.log.append(1, COMMAND, before.command("pay"))
    reply = before.apply()
    member = before.restart()

    assert (member.apply(), member.typed.checksums.outcomes) == (reply, [])
    assert not member.replay.end()


def test_new_outcomes_are_withheld_until_the_last_stored_entry():
    member = running("pay pay").restart(has_notes=False)
    queued = member.typed.checksums.outcomes
    member.apply(1)
    assert not queued
    member.apply()
    assert queued[::3] == [1, 2]
    member.replay.end()
    assert queued[::3] == [1, 2]


@pytest.mark.parametrize(("has_diverged", "noted"), [(False, [1, 9]), (True, [])])
def test_end_of_a_truncated_replay_notes_the_withheld_outcomes_unless_the_state_has_diverged(has_diverged, noted):
    before = running("pay pay pay")
    before.typed.checksums.outcomes.clear()
    before.recorder.add_shared(OUTCOME.pack(9, 3, 8))
    member = before.restart()
    member.truncate(2)
    member.apply()
    if has_diverged:
        member.replay.forget_state()
    member.replay.end()
    member.recorder.flush()

    assert sorted(member.notes.found) == noted
    assert not member.guards.notebook.found  # their memory is freed


def test_restore_drops_the_outcomes_that_are_not_yet_noted():
    member = running("pay")
    member.replay.restore(list(member.sessions.snapshot()))
    member.recorder.flush()

    assert not member.notes.found


def test_provisional_replay_offers_the_outcome_of_each_call_as_evidence():
    member = running("schema switch pay stamp pay").restart(DEARER, has_notes=False)
    member.apply()

    assert (list(member.guards.evidence.replayed), member.typed.checksums.outcomes) == ([(3, 1), (5, 1)], [])


def test_note_of_an_entry_that_an_operator_has_since_skipped_is_ignored():
    member = running("pay").restart()
    member.sessions.skipped[1] = 1

    assert member.apply().outcome == INVALID


# When a replay is complete


@pytest.mark.parametrize(
    ("index", "term", "is_verified"),
    [(2, 1, False), (2, 2, False), (2, 3, True), (1, 2, True)],
    ids=["lost", "lost in this term", "from a term that is not stored", "about another entry at a stored index"],
)
def test_replay_waits_only_for_the_noted_entries_that_the_log_has_lost(index, term, is_verified):
    before = running("stamp")
    before.recorder.add_shared(OUTCOME.pack(index, term, 8))
    member = before.restart()
    member.apply()

    assert member.replay.is_verified() is is_verified


def test_replay_does_not_wait_for_truncated_entries_but_for_a_restore():
    member = running("stamp stamp stamp").restart()
    member.truncate(2)
    member.apply()
    assert member.replay.is_verified()

    member.node.snapshots.restoring = object()
    assert not member.replay.is_verified()


# Skipped calls


@pytest.mark.parametrize(
    ("source", "accepted", "count"), [(WITHOUT_TIP, (), 1), (WITHOUT_TIP, [SKIPPED], 0), (SHOP, (), 0)]
)
def test_skipped_calls_are_logged_once_unless_they_are_accepted(lines, source, accepted, count):
    member = running("tip tip").restart(source, has_notes=False, accepted=accepted)
    member.apply()

    assert (len(containing("has skipped entry", lines)), member.replay.has_skipped) == (count, bool(count))


def test_new_call_of_an_unknown_command_is_not_a_skipped_one():
    member = Member(WITHOUT_TIP)
    member.log.append(1, COMMAND, Member().command("tip"))
    member.apply()

    assert not member.replay.has_skipped


def test_skipped_call_does_not_matter_in_a_state_that_will_be_replaced():
    member = running("pay tip other").restart(WITHOUT_TIP.replace("FEE = 10", "FEE = 12"))
    member.apply(2)

    assert (member.typed.release.trust.contradiction.at_index, member.replay.has_skipped) == (1, False)


# Contradictions


@pytest.mark.parametrize(
    ("script", "source", "options", "refusal"),
    [
        ("pay", DEARER, {}, "Shop or something that it uses has changed, and replaying entry 1 changes the result"),
        ("tip", WITHOUT_TIP, {}, "entry 1 changes the result of tip;"),
        ("schema switch pay", DEARER, {"is_alone": True}, "entry 3 changes the result of pay"),
        ("schema switch pay", DEARER, {"is_tool": True}, "entry 3 changes the result of pay"),
        ("schema switch pay", DEARER, {}, ""),
        ("pay schema switch", DEARER, {}, ""),
    ],
    ids=["no switch", "skipped", "alone", "offline", "after a switch", "before a switch"],
)
def test_edited_class_is_refused_unless_it_can_fetch_the_state_of_the_code_in_force(script, source, options, refusal):
    member = running(script).restart(source, **options)

    with pytest.raises(ReplayDiffers, match=refusal) if refusal else nullcontext():
        member.apply()
        assert member.typed.release.trust.contradiction.what == "the result of pay"
        assert (member.replay.veto, member.replay.why_no_transfer()) == ("", "")


def test_replay_is_refused_if_the_state_differs_from_the_noted_digest():
    before = running("tip stamp", level=RELEASE_LEVEL)
    before.recorder.note_digest(2, before.typed.fields_table())
    before.restart().apply()

    with pytest.raises(ReplayDiffers, match="entry 2 changes the field total"):
        before.restart(DEARER).apply()


def test_class_that_the_first_switch_names_is_refused_if_it_contradicts_an_earlier_note():
    member = running("pay schema switch").forge(EFFECT, 1).restart()

    with pytest.raises(ReplayDiffers, match="entry 1 changes the effect of pay"):
        member.apply()


def test_refusal_names_the_earliest_contradiction():
    member = running("stamp pay").restart(DEARER, is_alone=True)
    member.typed.release.contradict(1, "the outcome of migrate")

    with pytest.raises(ReplayDiffers, match="entry 1 changes the outcome of migrate"):
        member.apply()


def test_holder_that_contradicts_its_notes_vetoes_although_other_code_follows(lines):
    before = running("schema switch")
    snapshot = list(before.sessions.snapshot())
    member = before.run("pay other").forge(EFFECT, 3).restart(base=2)
    member.replay.restore(snapshot)
    lines.clear()
    member.apply(3)

    assert "entry 3 changes the effect of pay, so something that Shop uses has changed" in member.replay.veto
    assert lines == [
        f"ERROR this member takes the state from a healthy majority, if there is one. If not: {member.replay.veto}\n"
    ]


def test_holder_that_changes_only_results_warns_once_and_wants_a_snapshot(lines):
    member = running("schema switch pay pay").forge(RESULT, 3, 4).restart()
    member.apply()

    assert len(containing("WARNING the replay changes the result of pay in Shop, but not its effect", lines)) == 1
    assert (member.typed.release.trust.is_authoritative, member.replay.end()) == (True, True)


def test_accepted_change_before_the_first_switch_is_kept_and_logged_once(lines):
    member = running("pay pay schema switch").restart(DEARER, accepted=[RESULTS])
    member.apply(2)

    assert containing("accept-changes", lines) == [
        "ERROR replaying entry 1 changes the result of pay in Shop; accept-changes allows it\n"
    ]
    assert (member.typed.release.trust.is_certain, member.replay.end()) == (True, True)


def test_accepted_change_is_logged_with_the_cause_that_the_replica_knows(lines):
    member = running("pay").restart(DEARER, accepted=[RESULTS], is_alone=True)
    member.typed.release.contradict(1, "the effect of pay (the class lacks fee)")
    member.apply()

    assert containing("entry 1 changes the effect of pay (the class lacks fee) in Shop", lines)
