"""Records the outcomes of steps, tests or seeds as they end, so that a run can resume after a kill."""

import argparse
import json
import subprocess
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from tests.support.daemons import CHECKOUT

PASSED = "passed"
FAILED = "failed"
SKIPPED = "skipped"
RECORD_START = b'\n["'


class Record(NamedTuple):
    name: str
    outcome: str
    commit: str
    detail: str


def current_commit():
    command = ["git", "describe", "--always", "--dirty", "--exclude=*"]
    ran = subprocess.run(command, cwd=CHECKOUT, capture_output=True, text=True, check=False)
    return ran.stdout.strip() or "unknown"


class Journal:
    """An append-only file with a record on each line."""

    def __init__(self, path):
        self._path = Path(path)
        self._commit = current_commit()  # now, because the checkout may change while the loaded code runs

    def add(self, name, outcome, detail=""):
        line = json.dumps(Record(name, outcome, self._commit, detail))
        with self._path.open("a") as file:
            file.write(f"\n{line}")  # the newline comes first, to end a line that a kill has cut short

    def records(self):
        for line in self._path.read_text().splitlines() if self._path.exists() else ():
            with suppress(json.JSONDecodeError):
                yield Record(*json.loads(line))

    def latest(self):
        return {record.name: record for record in self.records()}

    def passed(self):
        return {name for name, record in self.latest().items() if record.outcome == PASSED}


def journal_argument(path):
    """Return the journal that a command line names. A typo must not append records to some other file."""
    try:
        with open(path, "a+b") as file:
            file.seek(0)
            start = file.read(len(RECORD_START))
    except OSError as error:
        raise argparse.ArgumentTypeError(f"cannot open {path}: {error.strerror}") from None
    if not RECORD_START.startswith(start):
        raise argparse.ArgumentTypeError(f"{path} is not a journal; name one, or a new file")
    return Journal(path)
