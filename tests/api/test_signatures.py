"""Every call that a release accepted is still accepted, and binds its arguments to the same parameters."""

import pkgutil
from pathlib import Path

import pytest

from tests.api.surface import parameters

RELEASES = sorted((Path(__file__).parents[1] / "golden" / "api").glob("*.txt"))
# Users get these from a client or a simulation. Their constructors take internal objects, so no program calls them.
NOT_CONSTRUCTED = {"Batch", "Lease", "Pipeline", "Result", "SimClient", "Transaction", "Watch"}
# The two releases disagree on the order of its arguments; the later one stands.
SUPERSEDED = ("229e916", "transport_zmq:ClientLimits")


def positional(words):
    return words[: next((index for index, word in enumerate(words) if word.startswith("*")), len(words))]


def breaks(old, new):
    """Return whether a call that fits the old parameters may not fit the new ones."""
    before, after = ([word.rstrip("=") for word in words] for words in (old, new))
    moved = positional(before) != positional(after)[: len(positional(before))]
    gone = set(before) - set(after) - {"*"}
    required = {word for word in new if word[0] != "*" and word[-1] != "="} - set(old)
    return bool(moved or gone or required)


@pytest.mark.parametrize("release", RELEASES, ids=lambda file: file.stem)
def test_released_signatures_remain_compatible(release):
    broken = []
    for path, *old in map(str.split, release.read_text(encoding="utf-8").splitlines()):
        try:
            value = pkgutil.resolve_name(path)
        except AttributeError:
            broken.append(f"{path} is gone")
            continue
        if path.partition(":")[2] in NOT_CONSTRUCTED or (release.stem, path) == SUPERSEDED:
            continue
        if old and breaks(old, parameters(value)):
            broken.append(f"{path}: {old} is now {parameters(value)}")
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
