"""The binaries of a cluster, installed by `tests/kubernetes/fetch`."""

import os
import shutil
from functools import cache
from pathlib import Path

from tests.support.programs import unavailable

FETCH = Path(__file__).with_name("fetch")
FETCHED = FETCH.parents[2] / ".kubernetes"
PLUGINS = FETCHED / "lib" / "cni"  # each connects a pod with the network in its way
_PLACES = [str(FETCHED / place) for place in ("bin", "usr/bin", "usr/sbin")]


@cache
def program(name):
    """Where a program is; one that was not fetched is looked for on PATH."""
    found = shutil.which(name, path=os.pathsep.join([*_PLACES, os.environ.get("PATH", ""), "/usr/sbin", "/sbin"]))
    if found is None:
        raise FileNotFoundError(f"no {name} found: run {FETCH}")
    return found


def require():
    """Skip the test, or fail it where a cluster must run, if none can be started here."""
    problem = None
    if not FETCHED.exists():
        problem = f"no Kubernetes found: run {FETCH}"
    elif os.geteuid() != 0:
        problem = "a Kubernetes cluster is started by root only"
    if problem:
        unavailable(problem)
