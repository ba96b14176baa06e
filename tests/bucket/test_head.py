"""The changes that the head allows, and its format."""

import json
from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorate.runtime.bucket.head import MAX_FORMER, Claimant, Copy, DamagedHead, Head, Relation, claimed, relation
from quorate.runtime.bucket.port import BucketError
from quorate.runtime.membership.charter import Lineage

pytestmark = pytest.mark.contract("M27", "M28")

ROOT, CHARTER, SPARE = 1, 100, 999
STOP, HEIRS_STOP = 50, 1050
HOLDER = Claimant(ROOT, ROOT, Lineage(ROOT, CHARTER, ()), STOP)
HEIR = HOLDER._replace(cluster=2, last_index=HEIRS_STOP)


def backup(index):
    return Copy(ROOT, 1_800_000_000_000 + index, index, 1000)


def restored(cluster, *replaces):
    """A cluster that a command has started in place of those with some charters."""
    return Claimant(cluster, cluster, Lineage(cluster, CHARTER + cluster, replaces), 100_000_000)


SERVING = claimed(None, HOLDER, SPARE).backed_up(HOLDER, backup(10))
STOPPED = SERVING.marked(HOLDER, STOP, backup(STOP))
BEQUEATHED = STOPPED.bequeathed(HEIR.cluster)


def test_first_cluster_claims_an_unused_prefix_and_gets_a_charter_if_it_has_none():
    assert claimed(None, HOLDER, SPARE) == Head(cluster=ROOT, root=ROOT, charter=CHARTER)
    assert claimed(None, HOLDER._replace(lineage=Lineage(ROOT, 0, ())), SPARE).charter == SPARE


def test_only_a_later_backup_replaces_the_named_one():
    assert SERVING.backed_up(HOLDER, backup(11)).backup == backup(11)
    assert SERVING.backed_up(HOLDER, backup(10)) is None
    assert not SERVING.is_complete


def test_mark_names_a_complete_backup_that_no_delayed_backup_replaces():
    assert STOPPED.is_complete and STOPPED.backup == backup(STOP)
    assert STOPPED.backed_up(HOLDER, backup(STOP - 1)) is None


@pytest.mark.parametrize("head", [SERVING, STOPPED], ids=["before the mark", "after the mark"])
def test_mark_cannot_follow_the_resumption_of_its_stop(head):
    resumed = head.resumed(HOLDER, STOP)

    assert not resumed.is_complete and resumed.backup == head.backup
    assert resumed.marked(HOLDER, STOP, backup(STOP)) is None
    assert resumed.marked(HOLDER, STOP + 1, backup(STOP + 1)).is_complete


def test_resumption_of_an_earlier_stop_leaves_the_mark():
    assert STOPPED.resumed(HOLDER, STOP - 1) is None


def test_heir_takes_the_head_with_its_mark_and_shuts_the_old_cluster_out():
    head = BEQUEATHED.inherited(HEIR, HEIRS_STOP)

    assert (relation(BEQUEATHED, HEIR), relation(BEQUEATHED, HOLDER)) == (Relation.HEIR, Relation.HOLDER)
    assert (relation(head, HEIR), relation(head, HOLDER)) == (Relation.HOLDER, Relation.SUPERSEDED)
    assert (head.is_complete, head.backup, head.root) == (True, STOPPED.backup, ROOT)
    assert head.resumed(HOLDER, HEIRS_STOP) is None
    assert BEQUEATHED.resumed(HEIR, HEIRS_STOP) is None and not head.resumed(HEIR, HEIRS_STOP).is_complete


def test_old_cluster_or_another_heir_shuts_the_heir_out():
    resumed, marked = BEQUEATHED.resumed(HOLDER, STOP), BEQUEATHED.marked(HOLDER, STOP + 1, backup(STOP + 1))

    for head in resumed, marked, BEQUEATHED.bequeathed(3):
        assert relation(head, HEIR) is Relation.SUPERSEDED
        assert head.inherited(HEIR, HEIRS_STOP) is None


def test_heir_of_an_incomplete_backup_takes_the_head_only_as_a_restore():
    successor = restored(5)
    head = SERVING.bequeathed(successor.lineage.charter)

    assert SERVING.bequeathed(HEIR.cluster).inherited(HEIR, HEIRS_STOP) is None
    assert claimed(head, successor, SPARE).root == successor.root
    assert relation(head.backed_up(HOLDER, backup(11)), successor) is Relation.SUPERSEDED


def test_unknown_cluster_of_the_same_line_is_superseded_only_if_it_is_behind():
    assert relation(STOPPED, HEIR._replace(last_index=STOP - 1)) is Relation.SUPERSEDED
    assert relation(STOPPED, HEIR) is Relation.STRANGER


def test_restore_takes_the_head_and_supersedes_the_holder_and_a_rival_restore():
    head = claimed(STOPPED, restored(5, CHARTER), SPARE)

    assert (head.cluster, head.root, head.backup, head.is_complete) == (5, 5, None, False)
    for other in HOLDER, HEIR, restored(6, CHARTER):
        assert relation(head, other) is Relation.SUPERSEDED


def test_copy_for_staging_is_a_stranger_although_it_replaces_the_holders_cluster_id():
    assert relation(SERVING, restored(5, ROOT)) is Relation.STRANGER


@pytest.mark.parametrize("other", [HEIR._replace(cluster=3), restored(5), restored(5, ROOT)])
def test_cluster_that_is_neither_holder_nor_heir_nor_successor_changes_nothing(other):
    later = STOP + 1

    assert claimed(BEQUEATHED, other, SPARE) is None
    assert BEQUEATHED.backed_up(other, backup(later)) is None
    assert BEQUEATHED.marked(other, later, backup(later)) is None
    assert BEQUEATHED.resumed(other, later) is None
    assert BEQUEATHED.inherited(other, later) is None


def test_head_remembers_a_limited_number_of_former_holders():
    head = SERVING
    for cluster in range(10, 12 + MAX_FORMER):
        head = claimed(head, restored(cluster, head.charter), SPARE)

    assert len(head.former) == MAX_FORMER
    assert relation(head, restored(10)) is Relation.STRANGER
    assert relation(head, restored(11)) is Relation.SUPERSEDED


NUMBERS = st.integers(0, 2**64 - 1)
COPIES = st.builds(Copy, NUMBERS, st.integers(0, 2**42), NUMBERS, NUMBERS)


@given(COPIES)
def test_backup_survives_its_name_and_the_head(copy):
    head = replace(BEQUEATHED, backup=copy)

    assert Copy.named(copy.name, copy.size_bytes) == copy
    assert Head.decode(head.encode()) == head


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("backups/", ""),
        ("backups/", "backups/old/"),
        (".backup", ".backup.gz"),
        (".backup", ""),
        ("/0000", "/"),
        ("-10", "-010"),
        ("-10", "--10"),
        ("20270115", "20271315"),
    ],
)
def test_similar_name_is_not_that_of_a_backup(old, new):
    assert Copy.named(backup(10).name.replace(old, new), 0) is None


def edited(**fields):
    return json.dumps(json.loads(STOPPED.encode()) | fields).encode()


@pytest.mark.parametrize(
    "data",
    [
        *(b"", b"\xff", b"null", b"[]", b"{}", b"[" * 100_000, STOPPED.encode()[:-1]),
        *(edited(cluster=value) for value in (0, -1, 2**64, 1.0, True, "1", None)),
        *(edited(backup=value) for value in (None, "a", {"name": "head.json", "bytes": 1}, {"name": 1, "bytes": 1})),
        *(edited(format="1"), edited(former=[[1]]), edited(replaces=7), edited(overruled=[None])),
    ],
    ids=lambda data: str(len(data)),
)
def test_damaged_head_is_refused(data):
    with pytest.raises(DamagedHead):
        Head.decode(data)


def test_newer_head_is_not_taken_for_a_damaged_one():
    with pytest.raises(BucketError, match="a newer release") as raised:
        Head.decode(b'{"format": 2}')

    assert not isinstance(raised.value, DamagedHead)
