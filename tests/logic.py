"""The files that the simulator answers for: `raft/`, and the member's logic apart from threads, sockets and files."""

from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]

CORE = ("raft/**/*.py",)
MEMBER = (
    "quorate/member/changes.py",
    "quorate/member/guests/visit.py",
    "quorate/member/leadership.py",
    "quorate/member/lifecycle.py",
    "quorate/member/links.py",
    "quorate/member/local.py",
    "quorate/member/sharing/attachment.py",
    "quorate/member/sharing/cache_*.py",
    "quorate/member/sharing/clusters.py",
    "quorate/member/sharing/copies.py",
    "quorate/member/sharing/delays.py",
    "quorate/member/sharing/editions.py",
    "quorate/member/sharing/health.py",
    "quorate/member/sharing/owner.py",
    "quorate/member/sharing/process.py",
    "quorate/member/ticks/*.py",
    "quorate/typed/releases/*.py",
)
READ_LEASES = ("raft/members/read_leases.py", "raft/members/lease_holder.py", "raft/machines/kv_cache.py")


def files(patterns=CORE + MEMBER):
    return sorted({path.relative_to(ROOT).as_posix() for pattern in patterns for path in ROOT.glob(pattern)})


def source(file):
    return (ROOT / file).read_text(encoding="utf-8")


def family_of(file):
    """Return the name of the runs that must catch a bug in this file; see `seeds.py`."""
    return "service" if file in files(MEMBER + READ_LEASES) else "cluster"
