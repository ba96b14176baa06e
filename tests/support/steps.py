"""Counts a function's calls, and stops it at a limit."""

import sys

STEPS = 200_000  # calls, of C functions too: more than any of the samples takes times ten


class TooManySteps(AssertionError):
    pass


def steps_of(function, *arguments):
    """How many calls a function makes, of C functions too; no more than `STEPS`."""
    steps = 0

    def count(frame, event, argument):
        nonlocal steps
        steps += 1
        if steps > STEPS:
            sys.setprofile(None)
            raise TooManySteps

    before = sys.getprofile()
    sys.setprofile(count)
    try:
        function(*arguments)
    finally:
        sys.setprofile(before)
    return steps
