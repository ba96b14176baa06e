"""The directory that holds a soak's progress and failures; it stays consistent if the soak is killed.

`state.json` is replaced atomically, and only after the failure files that it refers to are written. So a killed soak
loses only runs that were not counted yet.
"""

from __future__ import annotations

import copy
import hashlib
import json
from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from quorate.system import files, shells
from quorate.system.atomic_file import replacing
from quorate.transport_sim.simulation import COUNTED, Result, Violation

from .runner import Plan, Summary

VERSION = 2
"""The version of `state.json`; changes when a field is removed or changes its meaning."""

STATE = "state.json"


class SoakError(Exception):
    """A soak test cannot continue; the message names the cause and the remedy."""


class UnusableDirectory(SoakError):
    """The directory cannot be created, read or written, or another soak uses it."""


class UnreadableState(SoakError):
    """The state file in the directory is not a valid soak state."""


class OtherSettings(SoakError):
    """The directory belongs to a soak with different settings, so the totals cannot be combined."""


@dataclass(frozen=True)
class Failure:
    """A run that found a violation, or hung.

    Attributes:
        command: the command that repeats the run.
        trace: the name of the run's trace file in the soak directory, or None.
        note: explains a missing trace, or how the traced rerun differed from the original run; otherwise None.
    """

    violation: Violation
    command: str
    trace: str | None = None
    note: str | None = None

    def as_json(self) -> dict[str, object]:
        violation = self.violation
        return {
            "seed": violation.seed,
            "promise": violation.invariant,
            "message": violation.message,
            "node": violation.node,
            "command": self.command,
            "trace": self.trace,
            "note": self.note,
        }


@dataclass(frozen=True)
class Progress:
    """The progress of a soak. It is immutable, so that an interrupt never sees a partial update.

    Attributes:
        first_seed, next_seed: the seeds in `range(first_seed, next_seed)` are done.
        summary: the totals of the finished runs, with a digest that combines their digests in seed order.
        failures: the failures, in seed order.
        elapsed_s: duration so far, in seconds of real time.
    """

    plan: Plan
    first_seed: int
    next_seed: int
    summary: Summary = field(default_factory=Summary)
    failures: tuple[Failure, ...] = ()
    elapsed_s: float = 0.0

    def after(self, result: Result, busy_seconds: float, failure: Failure | None) -> Progress:
        """Return a copy of the progress that includes the next seed's result."""
        summary = copy.deepcopy(self.summary)
        summary.add(result, busy_seconds)
        summary.digest = hashlib.blake2b(f"{summary.digest}{result.digest}".encode(), digest_size=16).hexdigest()
        failures = self.failures if failure is None else (*self.failures, failure)
        return replace(self, next_seed=self.next_seed + 1, summary=summary, failures=failures)

    def as_json(self) -> dict[str, object]:
        summary = self.summary
        return {
            "soak": "quorate",
            "version": VERSION,
            "settings": _settings(self.plan, self.first_seed),
            "next_seed": self.next_seed,
            "elapsed_seconds": self.elapsed_s,
            "busy_seconds": summary.busy_seconds,
            **{name: getattr(summary, name) for name in COUNTED},
            "faults": dict(sorted(summary.faults.items())),
            "situations": dict(sorted(summary.situations.items())),
            "models": sorted(summary.models),
            "digest": summary.digest,
            "violations": [failure.as_json() for failure in self.failures],
        }


class Journal:
    """A soak test's state directory, locked for one process. Use it as a context manager.

    Args:
        directory: created if it does not exist.

    Raises:
        UnusableDirectory: it cannot be created or written, or another soak uses it; raised by any method.
    """

    def __init__(self, directory: Path) -> None:
        self.directory = directory

    def __enter__(self) -> Journal:
        try:
            self.directory.mkdir(parents=True, exist_ok=True)
            self._lock = (self.directory / ".lock").open("a")  # never truncate: the file may belong to another tool
        except OSError as error:
            raise self._unusable(error) from error
        try:
            is_ours = files.try_lock(self._lock.fileno())
        except OSError as error:
            self._lock.close()
            raise self._unusable(error) from error
        if not is_ours:
            self._lock.close()
            raise UnusableDirectory(f"{self.directory}: in use by another soak; wait, or choose another directory")
        return self

    def __exit__(self, *_: object) -> None:
        self._lock.close()

    def load(self, plan: Plan, first_seed: int | None) -> Progress:
        """Return the saved progress, or empty progress for a new soak. `first_seed` defaults to the saved value or 0.

        Raises:
            UnreadableState: the file is not the state of a soak.
            OtherSettings: it belongs to a soak with different settings.
        """
        path = self.directory / STATE
        try:
            text = path.read_text(encoding="utf-8")
        except FileNotFoundError:
            return Progress(plan, first_seed or 0, first_seed or 0)
        except OSError as error:
            raise self._unusable(error) from error
        except UnicodeDecodeError as error:
            raise _unreadable(path, "not valid UTF-8") from error
        try:
            found = json.loads(text)
            if found["soak"] != "quorate" or found["version"] != VERSION:
                raise _unreadable(path, f"version {found['version']!r}; this release reads version {VERSION}")
            settings = found["settings"]
            wanted = _settings(plan, settings["first_seed"] if first_seed is None else first_seed)
            others = [
                f"{name} was {json.dumps(settings[name])}, is now {json.dumps(wanted[name])}"
                for name in wanted
                if settings[name] != wanted[name]
            ]
            if others:
                message = f"{self.directory} belongs to a soak with different settings: {'; '.join(others)}"
                raise OtherSettings(f"{message}. Use the same settings to resume it, or choose another directory")
            return _progress(plan, found)
        except (ValueError, TypeError, KeyError, AttributeError, RecursionError) as error:
            raise _unreadable(path, f"{type(error).__name__}: {error}") from error

    def save(self, progress: Progress) -> None:
        self._replace(STATE, progress.as_json())

    def save_failure(self, failure: Failure) -> None:
        """Save the description of a failure beside its trace."""
        self._replace(f"seed-{failure.violation.seed}.json", failure.as_json())

    def trace(self, seed: int) -> Path:
        """Return the path for the trace of a seed."""
        return self.directory / f"seed-{seed}.ndjson"

    def _replace(self, name: str, content: dict[str, object]) -> None:
        path = self.directory / name
        try:
            with replacing(path) as stream:
                stream.write(json.dumps(content, indent=2) + "\n")
            files.sync_directory(self.directory)
        except OSError as error:
            raise self._unusable(error) from error

    def _unusable(self, error: OSError) -> UnusableDirectory:
        problem = error.strerror or str(error)
        return UnusableDirectory(
            f"{self.directory}: cannot be used: {problem}; choose another directory, or free space"
        )


def run_command(seed: int, plan: Plan) -> str:
    """Return the shell command that reruns a seed."""
    faults = shells.quote(",".join(plan.faults) or "none")
    return " ".join(
        ["quorate", "sim", "run", "--seed", str(seed), "--nodes", str(plan.nodes), "--faults", faults]
        + ["--seconds", repr(float(plan.seconds))]
        + ([] if plan.climate is None else ["--climate", plan.climate])
        + ([] if plan.storage is None else ["--storage", plan.storage])
    )


def _settings(plan: Plan, first_seed: int) -> dict[str, object]:
    return {
        "nodes": plan.nodes,
        "faults": list(plan.faults),
        "seconds": float(plan.seconds),
        "climate": plan.climate,
        "storage": plan.storage,
        "first_seed": first_seed,
    }


def _progress(plan: Plan, found: Mapping[str, Any]) -> Progress:
    first_seed, next_seed = _of(int, found["settings"]["first_seed"]), _of(int, found["next_seed"])
    failures = tuple(
        Failure(
            Violation(_of(int, one["seed"]), _of(str, one["promise"]), _of(str, one["message"]), one["node"]),
            _of(str, one["command"]),
            one["trace"],
            one["note"],
        )
        for one in found["violations"]
    )
    summary = Summary(
        runs=next_seed - first_seed,
        violations=[failure.violation for failure in failures],
        faults=Counter({kind: _of(int, count) for kind, count in found["faults"].items()}),
        situations=Counter({name: _of(int, count) for name, count in found["situations"].items()}),
        models={_of(str, model) for model in found["models"]},
        busy_seconds=_of(float, found["busy_seconds"]),
        digest=_of(str, found["digest"]),
    )
    for name in COUNTED:
        setattr(summary, name, _of(int, found[name]))
    return Progress(plan, first_seed, next_seed, summary, failures, _of(float, found["elapsed_seconds"]))


def _of[T](kind: type[T], value: object) -> T:
    if not isinstance(value, kind):
        raise TypeError(f"{value!r} is not of type {kind.__name__}")
    return value


def _unreadable(path: Path, problem: str) -> UnreadableState:
    return UnreadableState(f"{path}: not a valid soak state file: {problem}; move it away, or choose another directory")
