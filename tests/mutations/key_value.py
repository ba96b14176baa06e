"""Deliberate bugs in the key-value store. Most hit all replicas alike, so only the model can tell (contract C6, C7)."""

from __future__ import annotations

from .mutation import BURSTS, STORIES, Mutation, in_core

WATCHERS = "tests/machines/test_kv_watchers.py"
LARGE = "tests/machines/test_kv_large.py"
STORE_CALLS = "tests/cluster/test_store_calls.py"


def _in_store(name: str, file: str, before: str, after: str, test: str = "") -> Mutation:
    return in_core(f"key-value: {name}", f"machines/{file}", before, after, test)


KEY_VALUE = (
    _in_store("trailing bytes are accepted", "kv_commands", "if at != len(data):", "if False:"),
    _in_store("malformed limits are accepted", "session_table", "len(data) != LIMITS_BYTES", "False"),
    _in_store("restore miscounts previous values", "kv_history", "= _total_bytes(previous)", "= 0"),
    _in_store("history keeps no summaries", "kv_history", "count == MAX_SUMMARIES", "count != MAX_SUMMARIES", BURSTS),
    _in_store("watch response has no size limit", "kv_watchers", ">= kv_history.MAX_REPORTED_BYTES", "< 0"),
    _in_store("ended watch stays in the index", "kv_watch_index", "del table[key]", "pass"),
    in_core("key-value: ended watch leaks", "driver/blocking_queries", "self._numbers.pop(wait, None)", "pass"),
    _in_store("new cluster gets no quota", "kv", "self._is_new_cluster = True", "pass", STORIES),
    _in_store(
        "diverged replica keeps running", "state_digest", "raise errors.StateDiffers(self.index)", "pass", BURSTS
    ),
    _in_store("cas does not compare", "kv", "if operation == CAS and held != decoded.expected:", "if False:"),
    _in_store(
        "transaction with an expired lease is applied in part",
        "kv",
        "        for kind, _, _, lease in operations:\n"
        "            if kind == PUT and lease and lease not in self._leases:\n",
        "        for at, (kind, _, _, lease) in enumerate(operations):\n"
        "            if kind == PUT and lease and lease not in self._leases:\n"
        "                [self._operate(*operation) for operation in operations[:at]]\n",
        BURSTS,
    ),
    _in_store(
        "put leaves a key on its lease",
        "kv",
        "\n            if key in self._leases.of:\n                self._leases.detach",
        "\n            if False:\n                self._leases.detach",
    ),
    _in_store(
        "leases of one moment expire at once", "kv", "expire(self._now_ms, is_paced)", "expire(self._now_ms)", LARGE
    ),
    _in_store("side store misses a level", "sessions", "self._timed_store.__quorate_level__(level)", "pass", LARGE),
    _in_store(
        "lease expires a millisecond early", "kv_leases", "if until_ms >= now_ms or", "if until_ms > now_ms or", BURSTS
    ),
    _in_store(
        "expired lease leaves a key behind",
        "kv",
        "in self._leases.expire(self._now_ms, is_paced):",
        "in self._leases.expire(self._now_ms, is_paced)[1:]:",
        BURSTS,
    ),
    in_core(
        "key-value: leases expire only while clients write",
        "driver/log_timer",
        'self._has_due = hasattr(machine, "due")',
        "self._has_due = False",
        STORIES,
    ),
    _in_store("range includes its end", "kv", "if end is not None and key >= end", "if end is not None and key > end"),
    _in_store(
        "split block loses a key",
        "kv_ranges",
        "number + 1, block[_BLOCK:])",
        "number + 1, block[_BLOCK + 1 :])",
        BURSTS,
    ),
    _in_store("snapshot sees a later renewal", "kv_leases", ".setdefault(id, lease)", "[id] = lease", LARGE),
    _in_store("snapshot omits the leases of keys", "kv", "self._leases.of, self._views)", "{}, self._views)"),
    _in_store("snapshot sees later leases", "kv_view", "found[at], leases[at] = shard", "found[at], _ = shard", BURSTS),
    _in_store(
        "snapshot sees the second change of a key",
        "kv_view",
        "if key > self._last_read and key not in kept:",
        "if key > self._last_read:",
    ),
    _in_store(
        "restore forgets the last lease id",
        "kv_snapshot",
        "    leases.last = _number(reader)\n",
        "    _number(reader)\n",
    ),
    _in_store("watch skips a change after a full answer", "kv_watchers", "= overflow[0]", "= overflow[0] + 1", BURSTS),
    _in_store(
        "watch repeats a change",
        "kv_history",
        "range(self._count_before(revision), len",
        "range(self._count_before(revision - 1), len",
    ),
    _in_store(
        "watch passes over compacted changes",
        "kv_watchers",
        "if gone:",
        "if False:",
    ),
    _in_store(
        "prefix watch is not woken", "kv_watch_index", "for length in self._lengths:", "for length in ():", BURSTS
    ),
    _in_store("quiet watch gets no progress response", "kv_history", "watcher.on_checkpoint(self)", "pass"),
    _in_store(
        "waiting watch falls behind",
        "kv_watchers",
        "remove(self)\n            self._at = max(self._at, part.next)",
        "remove(self)",
    ),
    _in_store("watch is not woken by a restore", "kv", "replaced.wake_all()", "pass", BURSTS),
    _in_store("watch stops collecting at a reset", "kv_watchers", "self._at >= history.next", "False", WATCHERS),
    _in_store("watch skips the changes in a snapshot", "kv_watchers", "self._at >= history.next", "True", WATCHERS),
    _in_store(
        "summary omits changes", "kv_summary", "if newest >= revision:", "if newest >= revision and not is_prefix:"
    ),
    _in_store(
        "split response ends the transaction", "kv_watchers", "0 if overflow is None else overflow[4]", "0", WATCHERS
    ),
    _in_store("deletion has no previous value", "kv", "add(key, None, held[:-8])", "add(key, None)"),
    _in_store("restore splits transactions", "kv_history_details", "if mark != _CONTINUES:", "if True:", WATCHERS),
    in_core(
        "key-value: watch is not woken by a change",
        "driver/actor",
        "has_changed or bool(ready.committed or ready.restore)",
        "False",
    ),
    _in_store("lease of a TTL outlives its key", "kv_leases", "self.vacated.append(id)", "pass"),
    _in_store(
        "granted lease ends with its last key",
        "kv_leases",
        "lease.kind != GRANTED and not lease.keys",
        "not lease.keys",
    ),
    _in_store(
        "restore makes the lease of a TTL permanent",
        "kv_snapshot",
        "Lease(ttl_ms, until_ms, kind,",
        "Lease(ttl_ms, until_ms, GRANTED,",
        BURSTS,
    ),
    _in_store(
        "restore forgets the quota",
        "kv",
        "self._quota_bytes = restored.quota_bytes or UNSET",
        "self._quota_bytes = UNSET",
    ),
    _in_store(
        "increment drops the key's lease", "kv_updates", "digits, store._leases.of.get(self.key, 0))", "digits, 0)"
    ),
    _in_store("increment renews the TTL", "kv_updates", "if value is None and self.ttl_ms:", "if self.ttl_ms:"),
    _in_store("increment ignores the quota", "kv", "self._refusal_of([put])", "None"),
    _in_store("eviction ignores a later write", "kv_eviction", "revision_in(held) if age is None", "0 if age is None"),
    _in_store("eviction picks a group that has shrunk", "kv_eviction", " and group.size_bytes == -negated_bytes", ""),
    _in_store("eviction forgets restored keys", "kv_restore", "self.evictable.adopt(keys)", "pass"),
    _in_store("eviction leaves TTLs in the quota", "kv", "EXEMPT if self._is_evictable(key) else IMPLICIT", "IMPLICIT"),
    _in_store("full store refuses writes that do not grow it", "kv", "if growth_bytes > 0 and 0 <", "if 0 <"),
    _in_store("quota ignores the lease of a TTL", "kv", "growth_bytes += LEASE_OVERHEAD_BYTES", "pass"),
    _in_store(
        "range deletion exceeds its limit",
        "kv",
        "keys.pop() if len(keys) > limit",
        "keys[-1] if len(keys) > limit",
        STORE_CALLS,
    ),
    _in_store(
        "TTLs work below feature level 5", "kv", "decode(command, self._level >= COUNTING_LEVEL)", "decode(command)"
    ),
    _in_store("watch after a read at revision 0 loses changes", "kv", "self._has_uncounted_changes = True", "pass"),
)
