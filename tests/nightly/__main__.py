"""Runs what CI leaves out. `make nightly ARGS=...` passes its arguments here.

    make nightly                       run all steps
    make nightly ARGS='storage mixed'  run only these, even if they have passed before
    make nightly ARGS=--list           show each step with its outcome, or how long it takes

Until every step has passed, `make nightly` resumes the night, and repeats only what has failed or not finished.
After that, it begins a new night with fresh seeds. The logs are in build/nightly/.

The exit code is 0 if the chosen steps have passed, 1 if one has failed, and 128 plus the signal after an interrupt.
"""

import argparse
import json
import random
import shutil
import signal
import sys
import textwrap

from quorate.system.atomic_file import replacing
from quorate.system.files import try_lock
from tests.nightly.night import Night
from tests.nightly.steps import steps
from tests.support.arguments import at_least
from tests.support.daemons import CHECKOUT

SEEDS = 5000
SEEDS_FILE = "seeds.json"


def parse(names):
    parser = argparse.ArgumentParser("nightly", description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument(
        "names", nargs="*", metavar="STEP", help=textwrap.fill(f"run only these: {', '.join(names)}", 90)
    )
    parser.add_argument("--list", action="store_true", help="show the steps and their outcomes, and run nothing")
    parser.add_argument("--restart", action="store_true", help="discard the results so far, and begin a new night")
    parser.add_argument("--seeds", type=at_least(1), help=f"the size of the sweep `mixed` (default {SEEDS})")
    options = parser.parse_args()
    if unknown := [name for name in options.names if name not in names]:
        parser.error(f"there is no step {unknown[0]}; choose from {', '.join(names)}")
    return options


def saved_seeds(folder):
    """Return the first seed and the number of seeds of the latest night, if there has been one."""
    path = folder / SEEDS_FILE
    return json.loads(path.read_text()) if path.exists() else None


def resume_or_begin(folder, steps, options):
    """Return the steps of the unfinished night, or else those of a new one."""
    if not options.restart and (saved := saved_seeds(folder)):
        seed, count = saved
        if Night(folder).pending(steps(seed, count)):
            if options.seeds not in (None, count):
                sys.exit(f"The unfinished night has {count} seeds. Resume it with that number, or pass --restart.")
            print(f"Resuming the night of seed {seed}.")
            return steps(seed, count)
    path = folder / SEEDS_FILE
    path.unlink(missing_ok=True)  # first, so that a kill leaves no half of a night to resume
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir()
    seed = random.randrange(10**6, 10**9)
    count = options.seeds or SEEDS
    with replacing(path) as file:
        json.dump([seed, count], file)
    print(f"Beginning a night with seed {seed}.")
    return steps(seed, count)


def main(folder, steps):
    options = parse([step.name for step in steps(0, SEEDS)])
    if options.list:
        seed, count = saved_seeds(folder) or (0, options.seeds or SEEDS)
        print(*Night(folder).summary(steps(seed, count)), sep="\n")
        return 0
    signal.signal(signal.SIGINT, signal.default_int_handler)  # a background job ignores it, and so would the steps
    signal.signal(signal.SIGTERM, lambda number, frame: sys.exit(128 + number))
    folder.parent.mkdir(exist_ok=True)
    with folder.with_suffix(".lock").open("w") as lock:
        if not try_lock(lock.fileno()):
            sys.exit(f"A night or one of its steps is still running. Wait, or stop the process that holds {lock.name}.")
        planned = resume_or_begin(folder, steps, options)
        chosen = [step for step in planned if step.name in options.names or not options.names]
        night = Night(folder, [lock.fileno()])
        if options.names:
            night.reopen(chosen)
        try:
            night.run(chosen)
        except KeyboardInterrupt:
            return 128 + signal.SIGINT
        finally:
            print("", *night.summary(planned), sep="\n")
            left = len(night.pending(planned))
            print(
                f"Steps left: {left} of {len(planned)}. `make nightly` resumes." if left else "All steps have passed."
            )
        return 1 if night.pending(chosen) else 0


if __name__ == "__main__":
    sys.exit(main(CHECKOUT / "build" / "nightly", steps))
