"""Planted bugs in transactions, the guard against the clock, and the order of sets. Random seeds catch them all."""

from .mutation import Mutation


def _bug(name, file, before, after, symptom):
    return Mutation(f"transactions: {name}", ((f"quorate/typed/{file}.py", before, after),), symptom=symptom)


_COMMANDS = (
    _bug(
        "a nested record keeps its changes",
        "transactions/barriers",
        "                journal.log((_put_back_fields, record, self._fields, values))\n",
        "                pass\n",
        "leaves customers",
    ),
    _bug(
        "a nested list keeps what was appended",
        "transactions/sequences",
        "            journal.log((_truncate, self, len(self), None))\n",
        "            journal.log((_truncate, self, len(self) + (self._base is list), None))\n",
        "leaves customers",
    ),
    _bug(
        "a rollback sorts the keys of a dict",
        "transactions/dicts",
        "    _insert(changed, zip(keys, values, strict=True))",
        "    _insert(changed, sorted(zip(keys, values, strict=True), key=lambda item: item[0]))",
        "leaves customers",
    ),
    _bug(
        "a rollback unshares a dict",
        "transactions/barriers",
        "        _set(record, name, value)\n",
        "        if isinstance(value, dict) and getattr(record, name) is not value:\n"
        "            rule, value = value._rule, value.of(value)\n"
        "            value._rule = rule\n"
        "        _set(record, name, value)\n",
        "leaves customers",
    ),
    _bug(
        "heapq goes around the journal",
        "transactions/sequences",
        "(in_python if type(heap) is JournaledList else in_c)(heap, *args)",
        "in_c(heap, *args)",
        "leaves waiting",
    ),
    _bug(
        "an alarm stays set",
        "alarms",
        "        self._log(alarm)\n        self._number += 1\n",
        "        self._number += 1\n",
        "leaves alarms",
    ),
    _bug("an alarm stays cancelled", "alarms", "            self._log(each)\n", "", "leaves alarms"),
    _bug(
        "a refusal commits",
        "replica",
        "                return answers.refused(refusal, self._encoding(shape), self.level)\n            answer =",
        "                transaction.commit()\n"
        "                return answers.refused(refusal, self._encoding(shape), self.level)\n            answer =",
        "'refuses'",
    ),
    _bug(
        "an alarm that raises keeps its changes",
        "replica",
        "                    method(*args)\n",
        "                    try:\n"
        "                        method(*args)\n"
        "                    finally:\n"
        '                        getattr(transaction, "steps", []).clear()\n',
        "at level 8, the alarm",
    ),
    _bug(
        "an entry below level 8 is undone",
        "hooks",
        "transactions.turn(level >= TRANSACTION_LEVEL)",
        "transactions.turn(level >= RELEASE_LEVEL)",
        "at level 7",
    ),
    _bug(
        "a wrong item in a list is committed",
        "transactions/sequences",
        "                _positions(journal, self).mark(len(self), 1)\n",
        "                _positions(journal, self).mark(len(self), int(not isinstance(item, str)))\n",
        "'bad item'",
    ),
)

_QUERIES = (
    _bug(
        "a query keeps what it edits",
        "transactions/manager",
        "            self.roll_back()\n            self._is_writer = False\n",
        "            self._is_writer = False\n",
        "the query statement",
    ),
    _bug(
        "a blocking query runs outside a transaction",
        "machine",
        "answer = self._inside.read(self, query)",
        "answer = self._inside.answer(self, self._typed.queries, query)",
        "",
    ),
)

_CLOCK = (
    _bug("the guard misses time.time_ns", "determinism", '("time", "time_ns")', '("time",)', "'hidden clock'"),
    _bug("the guard misses os.urandom", "determinism", '("urandom", "getrandom")', '("getrandom",)', "'uuid'"),
    _bug(
        "the guard watches only until its first verdict",
        "determinism",
        "if self._verdict is None and (frames",
        "if not self.count and self._verdict is None and (frames",
        "at level 8",
    ),
    _bug(
        "the clock fails an entry below level 8",
        "hooks",
        "guard.is_strict = level >= TRANSACTION_LEVEL",
        "guard.is_strict = level >= RELEASE_LEVEL",
        "at level 7",
    ),
)

_SETS = (
    _bug(
        "a set pops in the order of its hash table",
        "transactions/sets",
        "self._delete(next(_ascending(self)))",
        "self._delete(next(set.__iter__(self)))",
        "at level 8",
    ),
    _bug(
        "a small set iterates in the order of its hash table",
        "transactions/sets",
        "return self._while_unchanged(_ascending(self), self._changes)",
        "return self._while_unchanged(_ascending(self) if self._index else set.__iter__(self), self._changes)",
        "at level 8",
    ),
)

TRANSACTIONS = (*_COMMANDS, *_QUERIES, *_CLOCK, *_SETS)
