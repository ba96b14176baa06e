"""Every documented call of 0.4.0 is still accepted, and binds its arguments to the same parameters."""

import pkgutil
from pathlib import Path

import pytest

from tests.api.surface import parameters

RECORD = Path(__file__).parents[1] / "golden" / "api" / "0.4.0.txt"
# Users get these from a client or a simulation. Their constructors take internal objects, so no program calls them.
NOT_CONSTRUCTED = {"Batch", "Lease", "Pipeline", "Result", "SimClient", "Transaction", "Watch"}

# The differences that CHANGELOG.md announces.
DEPRECATED = ("add", "backup", "change", "demote", "promote", "remove", "transfer")
GONE = {
    "quorate:NotKeyValue",
    "quorate.errors:NotKeyValue",
    *(
        f"quorate:{kind}.{name}"
        for kind in ("Client", "AsyncClient")
        for name in (*DEPRECATED, "debug_dump", "log_level")
    ),
    *(f"quorate:LocalCluster.{name}" for name in DEPRECATED),
}
TIMEOUT_BY_KEYWORD = {
    "quorate:Pipeline.put",
    *(
        f"quorate:{kind}.{name}"
        for kind in ("Client", "AsyncClient", "Member", "AsyncMember", "LocalCluster")
        for name in ("put", "put_item")
    ),
}


def positional(words):
    return words[: next((index for index, word in enumerate(words) if word.startswith("*")), len(words))]


def breaks(old, new):
    """Return whether a call that fits the old parameters may not fit the new ones."""
    before, after = ([word.rstrip("=") for word in words] for words in (old, new))
    moved = positional(before) != positional(after)[: len(positional(before))]
    gone = set(before) - set(after) - {"*"}
    required = {word for word in new if word[0] != "*" and word[-1] != "="} - set(old)
    return bool(moved or gone or required)


def test_documented_signatures_remain_compatible():
    gone, broken = set(), []
    for path, *old in map(str.split, RECORD.read_text(encoding="utf-8").splitlines()):
        try:
            value = pkgutil.resolve_name(path)
        except AttributeError:
            gone.add(path)
            continue
        if path in TIMEOUT_BY_KEYWORD:
            assert parameters(value)[:4] == ["self", "key", "value", "*"], path
            old = " ".join(old).replace("timeout= *", "* timeout=").split()
        if path == "quorate:Simulation":
            old.remove("workloads=")  # the reference reserved it for Quorate's own development
        if old and path.partition(":")[2] not in NOT_CONSTRUCTED and breaks(old, parameters(value)):
            broken.append(f"{path}: {old} is now {parameters(value)}")
    assert gone == GONE
    assert broken == []


@pytest.mark.parametrize(
    ("new", "broken"),
    [
        ("a b= * c=", False),
        ("a= b= c= d=", False),
        ("a d= b= * c=", True),
        ("a b * c=", True),
        ("a b= * d=", True),
        ("a * b= c=", True),
        ("a b= * c= d", True),
    ],
)
def test_incompatible_changes_are_detected(new, broken):
    assert breaks(["a", "b=", "*", "c="], new.split()) is broken
