"""Planted bugs in the backups, the last stop and the start from a bucket (contract M26 to M28).

The random runs of the workload `bucket` must find each.
"""

from .mutation import Mutation, in_core, in_package

_RANDOM = "tests/lives/test_bucket.py::test_life"
_FOLDER = "quorate/runtime/bucket"

_WITHDRAW = "head = await self._tracker.change(lambda head: head and head.resumed(claimant, stop_index))"
_IS_NOT_WITHDRAWN = (
    "if head is None or (head.cluster, head.index, head.is_complete) != (claimant.cluster, stop_index, False):"
)


def _bug(name, file, before, after):
    return in_package(_FOLDER, name, file, before, after, _RANDOM)


def _of_edits(name, *edits):
    in_files = tuple((f"{_FOLDER}/{file}.py", before, after) for file, before, after in edits)
    return Mutation(f"bucket: {name}", in_files, _RANDOM)


BUCKET = (
    # Backups
    _bug("no backup follows a change", "backups", "math.inf if is_saved else", "math.inf if newest else"),
    _bug("an idle cluster takes backups", "backups", "math.inf if is_saved else", "math.inf if False else"),
    _bug("thinning reaches into other lines", "archive", "await self.backups(named.root)", "await self.backups()"),
    # The last stop
    _of_edits(
        "a backup is marked without a stop",
        ("custody", "            actor.set_stopped(True)\n            term = actor.term\n", ""),
        ("custody", "stop = _, stop_index = self._stop", "stop, stop_index = self._stop, actor.committed[0]"),
        ("custody", "take(is_last=True)", "take(is_last=False)"),
    ),
    in_core(
        "bucket: a stopped cluster serves",
        "node",
        "not self.is_cleared or self.configuration.stop_index > 0",
        "not self.is_cleared",
        _RANDOM,
    ),
    _bug("voters leave before the mark", "keeper", " and not self._custody.is_ending\n", "\n"),
    _bug("the last stop cuts requests off", "custody", " and not self._seats.is_draining", ""),
    _of_edits(
        "a cluster resumes without changing the head",
        ("custody", _WITHDRAW, "head = await self._tracker.read()"),
        ("custody", _IS_NOT_WITHDRAWN, "if head is None or head.cluster != claimant.cluster:"),
    ),
    _of_edits(
        "a cluster resumes without changing a head that has no mark yet",
        (
            "custody",
            "head and head.resumed(claimant, stop_index)",
            "head.resumed(claimant, stop_index) if head.is_complete else None",
        ),
        ("custody", _IS_NOT_WITHDRAWN, "if head is None or head.cluster != claimant.cluster or head.is_complete:"),
    ),
    _bug(
        "a new leader trusts what it has read as a follower",
        "custody",
        "is_heir = self._relation is",
        "is_heir = self._tracker.relation is",
    ),
    _bug(
        "a notice of a stop outlives the restart",
        "keeper",
        "elif actor.is_held or self._seats.is_ending:",
        "elif False:",
    ),
    # Starting
    _bug("old disks serve without asking the bucket", "keeper", "\n        actor.set_cleared(False)\n", "\n"),
    _bug(
        "replicas accept a loss by default",
        "continuation",
        "not (head.is_complete or self._settings.bucket_accept_loss)",
        "False",
    ),
    _bug("old disks never give way", "tracker", "if head.is_complete or not self.is_displaced:", "if False:"),
)
