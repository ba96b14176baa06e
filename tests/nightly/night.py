"""Runs steps one after the other, whatever their outcomes, and sums them up."""

import shlex
import signal
import subprocess
import sys
import time
from contextlib import suppress

from tests.nightly.journal import FAILED, PASSED, Journal, current_commit
from tests.support.daemons import CHECKOUT
from tests.support.programs import REQUIRED

UNFINISHED = "unfinished"
TIMEOUT_FACTOR = 4  # times a step's estimate
MIN_TIMEOUT_S = 3600
CLEANUP_S = 60
MAX_LISTED = 20


class Night:
    """The logs and journals in a folder. Each step inherits the descriptors `locks`, in case it outlives us."""

    def __init__(self, folder, locks=()):
        self._folder = folder
        self._locks = locks

    def pending(self, steps):
        passed = self._journal("steps").passed()
        return [step for step in steps if step.name not in passed]

    def reopen(self, steps):
        """Let the steps that have passed run again from their start."""
        pending = self.pending(steps)
        for step in steps:
            if step not in pending:
                self._journal("steps").add(step.name, UNFINISHED)
                (self._folder / f"{step.name}.journal").unlink(missing_ok=True)

    def run(self, steps):
        """Run the steps that have not passed yet."""
        for step in self.pending(steps):
            path = self._folder / f"{step.name}.log"
            print(f"{time.strftime('%H:%M')} {step.name}: about {step.minutes} min; see {path}", flush=True)
            journal = self._journal("steps")
            journal.add(step.name, UNFINISHED)
            began_s = time.monotonic()
            with path.open("a") as log:
                problems = list(self._attempt(step, log))
            outcome = FAILED if problems else PASSED
            journal.add(step.name, outcome, "; ".join([f"{(time.monotonic() - began_s) / 60:.0f} min", *problems]))
            print(f"{time.strftime('%H:%M')} {step.name}: {outcome}", flush=True)

    def _attempt(self, step, log):
        """Run a step, and yield its problems. After a failed fetch, most of its tests can still run."""
        for script in step.fetches:
            if problem := _call([script], log, MIN_TIMEOUT_S):
                yield f"{script} {problem}"
        command = ["env", f"{REQUIRED}=1", *step.variables.split(), sys.executable, "-m", *shlex.split(step.command)]
        if step.resumes:
            command.append(f"--journal={self._folder / step.name}.journal")
        if problem := _call(command, log, max(MIN_TIMEOUT_S, TIMEOUT_FACTOR * 60 * step.minutes), self._locks):
            yield problem

    def summary(self, steps):
        """Yield a line for each step, and for each of its tests or seeds that did not pass at once."""
        journal = self._journal("steps")
        all_commits = set()
        for step in steps:
            attempts = [record for record in journal.records() if record.name == step.name]
            if not attempts:
                yield f"{step.name:17} {'not run':10} about {step.minutes} min"
                continue
            last = attempts[-1]
            parts = self._journal(step.name)
            commits = dict.fromkeys(record.commit for record in [*parts.latest().values(), last])
            all_commits.update(commits)
            yield f"{step.name:17} {last.outcome:10} at {', '.join(commits)}  {last.detail}".rstrip()
            remarks = _remarks(list(parts.records())) or (_remarks(attempts) if last.outcome == PASSED else [])
            yield from remarks[:MAX_LISTED]
            if len(remarks) > MAX_LISTED:
                yield f"    and {len(remarks) - MAX_LISTED} more"
        if all_commits - {current_commit()}:
            yield f"Not all results are from the current commit, {current_commit()}; --restart repeats everything."

    def _journal(self, name):
        return Journal(self._folder / f"{name}.journal")


def _remarks(records):
    """Describe what has not passed, and then what has passed only when repeated, which may be a flaky test."""
    latest = {record.name: record for record in records}
    failures = {record.name: record for record in records if record.outcome == FAILED}
    remarks = [
        f"    {record.outcome}: {name} {record.detail:.200}".rstrip()
        for name, record in latest.items()
        if record.outcome != PASSED
    ]
    for name, failure in failures.items():
        if latest[name].outcome == PASSED:
            remarks.append(f"    failed at {failure.commit}, then passed at {latest[name].commit}: {name}")
    return remarks


def _call(command, log, timeout_s, locks=()):
    """Run a command; return what went wrong, or None. It shares our process group, so Ctrl-C reaches it too."""
    print(f"$ {shlex.join(command)}", file=log, flush=True)
    process = subprocess.Popen(command, cwd=CHECKOUT, stdin=subprocess.DEVNULL, stdout=log, stderr=log, pass_fds=locks)
    try:
        code = process.wait(timeout_s)
    except subprocess.TimeoutExpired:
        process.send_signal(signal.SIGINT)
        return f"did not end within {timeout_s / 60:.0f} min"
    except SystemExit:  # SIGTERM, which may have reached only us
        process.send_signal(signal.SIGINT)
        raise
    finally:
        with suppress(subprocess.TimeoutExpired, KeyboardInterrupt):
            process.wait(CLEANUP_S)
        process.kill()
        process.wait()
    return f"exited with code {code}" if code else None
