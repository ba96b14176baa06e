"""The file in `$JOURNAL`, to which all of a test's processes append what they have done."""

import os


def note(event, value):
    """Append a line: the event, this process, and a value."""
    with open(os.environ["JOURNAL"], "a", encoding="utf-8") as journal:
        journal.write(f"{event} {os.getpid()} {value}\n")
