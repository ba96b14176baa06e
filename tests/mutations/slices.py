"""Planted bugs in the sliced work on a typed machine's state (contract N11)."""

from .mutation import Mutation, in_core

_SERVER = "raft/driver/server.py"
_SCENARIOS = "tests/transport_sim/test_scenarios_slices.py"
_MIXED = "mixes two states: its content differs"
_APPLIES_BESIDE_WORK = (
    _SERVER,
    "        if self.work.is_busy:  # a backup",
    "        if self.work.is_busy and (self.node.log.is_paused or not count):  # a backup",
)

SLICES = (
    Mutation(
        "slices: commands are applied while a snapshot is captured",
        (
            _APPLIES_BESIDE_WORK,
            (
                "raft/driver/snapshot_schedule.py",
                "            self.work.begin(self._take)\n",
                "            self.work.begin(self._take)\n            self._node.log.is_paused = False\n",
            ),
        ),
        symptom=f"a snapshot {_MIXED}",
    ),
    Mutation(
        "slices: commands are applied while a digest is captured",
        (
            _APPLIES_BESIDE_WORK,
            (
                _SERVER,
                "entries[: count or 1]), self._lock)\n",
                "entries[: count or 1]), self._lock)\n"
                '            self.node.log.is_paused &= [each.data[:1] for each in entries] != [b"\\x08"]\n',
            ),
        ),
        symptom=f"a digest {_MIXED}",
    ),
    Mutation(
        "slices: a capture keeps references to mutable records",
        (
            (
                "quorate/typed/records.py",
                "            return self._take_fields(values, encoding)\n",
                "            return lambda later: self._take_fields(values, encoding)(later)\n",
            ),
        ),
        symptom=_MIXED,
    ),
    Mutation(
        "slices: a restore does not cancel the work",
        ((_SERVER, "snapshot) -> None:\n        self.work.cancel()\n", "snapshot) -> None:\n"),),
        symptom=_MIXED,
    ),
    in_core(
        "slices: a leader hands over for a long capture",
        "driver/snapshot_schedule",
        "return self.work is not None or self.is_short()",
        "return self.is_short()",
        _SCENARIOS,
    ),
)
