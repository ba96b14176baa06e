"""Planted bugs in the cache's read leases. The simulator finds them all."""

from .mutation import Mutation

_SWEEP = "tests/cache_reads/test_cache.py::test_many_seeds_pass"
_RARE = "tests/cache_reads/test_cache.py::test_seed_that_has_failed_passes"
_SCRIPTED = "tests/machines/test_cache_keys.py"
_GRANTOR = "raft/members/read_leases"
_HOLDER = "raft/members/lease_holder"
_KEYS = "raft/machines/kv_cache"
_FEED = "quorate/member/sharing/cache_feed"
_COPY = "quorate/member/sharing/cache_copy"


def _bug(name, file, before, after, test=_SWEEP):
    return Mutation(f"read leases: {name}", ((f"{file}.py", before, after),), test)


READ_LEASES = (
    # A read misses no finished write.
    _bug("no reply is held", _GRANTOR, "if due_ms > now:", "if False:"),
    _bug("no key is marked", _HOLDER, "marks.mark(key, entry.index)", "pass"),
    _bug(
        "a new leader presumes no leases", _GRANTOR, "if configuration.feature_level >= READ_LEASE_LEVEL:", "if False:"
    ),
    _bug("a lease is too long", _HOLDER, "grant.asked_ms + duration_ms", "grant.asked_ms + duration_ms + 20"),
    _bug("a lease counts from its arrival", _HOLDER, "grant.asked_ms + duration_ms", "now + duration_ms"),
    _bug("a start does not erase the epoch", "quorate/runtime/assembly", "ports.directory.end_read_lease()", "pass"),
    _bug("deleted marks stay in use", _FEED, "if not marks.is_in_place:", "if False:"),
    _bug("nobody waits for a former member", _GRANTOR, "if _may_have_lost_member(node.log):", "if False:"),
    _bug("a grant ignores the age of its round", _GRANTOR, "LEASE_MS - self._unconfirmed_ms(now)", "LEASE_MS"),
    _bug("a snapshot marks nothing", _HOLDER, "if write.install is not None:", "if False:"),
    _bug("a range deletion marks nothing", _KEYS, "return any((start < each", "return False and any((start < each"),
    _bug("the end of a TTL by its id marks nothing", _KEYS, "return lease.kind == kv_leases.EXEMPT", "return False"),
    _bug("a holder ignores drift", _HOLDER, " * (1_000_000 - drift_ppm) // (1_000_000 + drift_ppm)", ""),
    _bug("a lease precedes its index", _HOLDER, " and granted[0].index <= self._node.log.readable_index", ""),
    _bug("a lease precedes its keys", _FEED, "if self._unsent or self._unlisted or self._view", "if self._view"),
    _bug("a key on a granted lease is read locally", _KEYS, "if lease.kind != kv_leases.EXEMPT:", "if False:"),
    _bug("a revocation overtakes a held put", _KEYS, "lease is not None and any(", "False and any(", _RARE),
    _bug(
        "a revocation overtakes an unapplied put",
        _KEYS,
        "return any(_attaches(",
        "return False and any(_attaches(",
        _SCRIPTED,
    ),
    _bug(
        "only a grant notices deleted marks",
        _FEED,
        "self._holder.ask_ms != self._checked_ms:",
        "lease is not self.lease:",
        _RARE,
    ),
    _bug(
        "a retried renewal is not held",
        _KEYS,
        "has found it\n        return True",
        "has found it\n        return command[0] == REVOKE or kv_leases.decode(command) > store._leases.last",
        _RARE,
    ),
    _bug("there are leases below level 8", _GRANTOR, " and node.features.level >= READ_LEASE_LEVEL", ""),
    # It returns no expired value, and misses no live one.
    _bug("a reader ignores expiry", _COPY, "if now + most_ms > expiry_ms or now + wall_ms > deadline_ms:", "if False:"),
    _bug("a reader ignores downtime", _COPY, " or now + wall_ms > deadline_ms", ""),
    _bug("a lease precedes the term's time", _HOLDER, " and not self._timekeeper.is_awaited()", ""),
    _bug("a key in doubt is a miss", _COPY, "expiry_ms < now + least_ms", "expiry_ms < now + most_ms"),
    _bug(
        "a granted lease has a deadline",
        "raft/machines/kv_deadlines",
        "lease.kind == GRANTED:\n            return 0",
        "lease.kind == GRANTED:\n            return self.origin_ms + lease.until_ms + self.earliest_ms if lease else 0",
        _SCRIPTED,
    ),
    _bug("a stale read has no bound", _COPY, " and staleness_s < max_staleness_s", " and max_staleness_s > 0"),
    _bug("a stale read misses its own write", _COPY, "copy.index < applied_index", "copy.index < 1"),
    _bug("a session's use goes unreported", _COPY, "used < copy.recent_use", "used < 0"),
    _bug("a copy has other keys", _KEYS, "            if key.startswith(PREFIXES):", "            if True:"),
    # The prices stay small.
    _bug("the release of a lock is held", _KEYS, "return lease.kind == kv_leases.EXEMPT", "return True"),
    _bug("a batch is held whole", _GRANTOR, "if self._is_held[first]:", "if True:"),
    _bug("no timer ends a hold", "raft/driver/server", "self._wake_by(reply_ms)", "pass"),
    _bug("a member that stops keeps its lease", _GRANTOR, "(NO_EPOCH, release.epoch)", "(NO_EPOCH,)"),
    _bug(
        "a leader that stops is presumed to read", _GRANTOR, "(NO_EPOCH, release.epoch)", "{release.epoch} - {NO_EPOCH}"
    ),
    _bug("a member that lags gets leases", _GRANTOR, " and self._keeps_up(member, now)", ""),
    _bug(
        "a leader is avoided for writes that an earlier fault has lost",
        "quorate/client/connections/node",
        "number > self._answered.get(kind, 0) and ",
        "",
        _RARE,
    ),
    _bug("a member that restores asks for leases", _HOLDER, " or node.snapshots.restoring", "", _RARE),
    _bug("a lease is renewed late", _GRANTOR, "RENEW_MS = 100", "RENEW_MS = 400"),
)
