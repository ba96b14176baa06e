"""Planted bugs in the work queue (contract Q1 to Q5)."""

from .mutation import in_package

_SCRIPTED = "tests/workers/test_queues.py"
_RANDOM = "tests/workers/test_queue_faults.py"
_ATTEMPTS = "tests/workers/test_attempts.py"
_PREFETCH = "tests/workers/test_prefetch.py"
_GOLDEN = "tests/golden/test_queue.py"
_LOCAL = "tests/recipes/test_queue.py"
_STORE = "tests/machines/test_kv_queues.py"


def _bug(name, file, before, after, test=_RANDOM):
    return in_package("quorate/queues", name, file, before, after, test)


def _in_store(name, file, before, after, test=_RANDOM):
    return in_package("raft/machines", f"queues: {name}", file, before, after, test)


QUEUES = (
    _in_store("a job is ready while it runs", "kv_queue_index", "exists and not has_lease", "exists"),
    _in_store("a delayed job is not counted", "kv_queue_index", "_delayed, key, has_lease", "_delayed, key, False"),
    _in_store("two jobs share a key", "kv_queues", "self._index.id_with(job_key)", "None"),
    _in_store("a delayed job loses its priority", "kv_queue_index", "_released, key, id,", '_released, key, b"",'),
    _in_store("a restore loses priorities", "kv_queue_index", "self.follow(key, len(self.prefix))", "pass", _STORE),
    _in_store("a restore loses the index", "kv_restore", "self._get_queues().follow(key, 1)", "pass", _STORE),
    _in_store("level 7 marks an expired job done", "kv_queues", "if counts:", "if True:", _STORE),
    _in_store("a late result is refused", "kv_queues", "self._store._is_level_8() or ", "", _STORE),
    _in_store("a late renewal is refused", "kv_queues", "if not store._is_level_8():", "if True:", _ATTEMPTS),
    _in_store("a suspect's lease stays short", "kv_queues", "if new_ttl_ms or not", "if not", _ATTEMPTS),
    _in_store("a job kills workers of 0.4 forever", "kv_queues", "if key in index.taken and", "if False and", _GOLDEN),
    _bug("a job kills workers forever", "consumer", "claim.is_suspect and claim.attempt >", "False and 0 >", _SCRIPTED),
    _bug("a crash is not stored in time", "consumer", "if must_store:", "if False:", _ATTEMPTS),
    _in_store("a delay is cut short", "kv_queues", "max(delay_ms, MIN_TTL_MS)", "max(delay_ms // 2, MIN_TTL_MS)"),
    _bug(
        "a worker overlooks the end of its lease", "claims", "return self.home.now_s() >= self.until_s", "return False"
    ),
    _bug("an abandoned job is marked done", "worker", "if error is None and claim.is_lost:", "if False:"),
    _bug(
        "a cutoff uses an attempt",
        "consumer",
        "claim.refund_report())\n        if claim.on_cutoff",
        'claim.failure_report(self.policy, ""))\n        if claim.on_cutoff',
    ),
    _bug("a job starts beside itself", "consumer", "(self.policy.name, claim.id) in group.held or ", "", _ATTEMPTS),
    _bug("suspects run together", "consumer", "self.group.suspect = claim", "pass", _ATTEMPTS),
    _bug("every crash uses an attempt", "claims", "return self.tally.failures + 1", "return self.starts", _ATTEMPTS),
    _bug("a failure counts as a crash", "claims", "failures=self.tally.failures + 1", "", _ATTEMPTS),
    _bug("a stop does not wait for its reports", "workforce", "self.home.now_s() + FLUSH_S", "0"),
    _bug("a kill in a stop uses an attempt", "consumer", "claim.is_stopping = True", "pass", _SCRIPTED),
    _bug(
        "a late outcome displaces the refund",
        "consumer",
        "not is_accepted and self.group.is_stopping",
        "False",
        _SCRIPTED,
    ),
    _bug("a failed job counts as done", "consumer", "if problem is None:", "if True:"),
    _bug("a cancelled claim stays", "consumer", "if taker.claim is not None:", "if False:", _SCRIPTED),
    _bug("a lost claim stays", "consumer", "is_undo = self._open_ticket is not None", "is_undo = False", _SCRIPTED),
    _bug("all processes compete", "consumer", "self._is_standby = True", "pass", _SCRIPTED),
    _in_store("any job is prefetched", "kv_queues", "not self._is_new(key, record)", "False"),
    _in_store("level 7 prefetches", "kv_queues", " if self._store._is_level_8() else 0", "", _STORE),
    _bug("a slow job holds others up", "consumer", ", self.prefetched.until_s)", ", math.inf)", _PREFETCH),
    _bug("a prefetched job begins late", "prefetch", "self._now_s() < self._until_s", "True", _PREFETCH),
    _bug("slow jobs are prefetched", "consumer", "note_job(claim.took_s)", "note_job(0)", _PREFETCH),
    _bug("a stop keeps prefetched jobs", "consumer", "grace)\n        self._return_prefetched()", "grace)", _PREFETCH),
)
