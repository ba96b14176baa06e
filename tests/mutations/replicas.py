"""Planted bugs in how replicas start a cluster and ride out their platform (contract M22 to M25).

The random runs of the workload `replicas` must find each.
"""

from .mutation import in_package

_RANDOM = "tests/lives/test_platforms.py::test_life"


def _bug(name, file, before, after):
    return in_package("quorate/runtime/membership", name, file, before, after, _RANDOM)


REPLICAS = (
    in_package(
        "quorate/runtime",
        "replicas bootstrap without init",
        "settings",
        'if values["discover"] is not None and given["join"].source.startswith(DEFAULT):',
        "if False:",
        _RANDOM,
    ),
    _bug("replicas scale down without a shrink", "seats", "if self._now_s() < self._shrink_s:", "if True:"),
    _bug(
        "replicas acknowledge on one disk", "__init__", "require_disks(majority(settings.replicas))", "require_disks(1)"
    ),
    _bug(
        "new replicas become ready together",
        "admission",
        "if self.wants_turn and not self._has_had_turn():",
        "if False:",
    ),
    _bug("replicas recover from any survivor", "founding", "not in replaced, replica.log", "not in replaced, (0, 0)"),
    _bug("old replicas never join their successor", "renewal", "if may_replace:", "if False:"),
    _bug(
        "unlisted replicas get seats",
        "seats",
        "if self._settings.replicas and self._is_unlisted(learner):",
        "if False:",
    ),
    _bug(
        "replicas of any service count",
        "discovery",
        "details.service == self.name or self._is_former_name(details.service)",
        "details is not None",
    ),
)
