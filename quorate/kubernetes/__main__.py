"""python -m quorate.kubernetes prepare|control, with the release as JSON in the variable RELEASE."""

from __future__ import annotations

import json
import os
import sys

from quorate.raft.errors import PortableError

from .api import Kubernetes
from .controller import Controller, prepare
from .release import Rejected, Release


def main(task: str) -> None:
    """Run a task, and exit with one line if it fails."""
    release = Release(**json.loads(os.environ["RELEASE"]))
    try:
        kubernetes = Kubernetes(release.namespace, release.labels)
        if task == "prepare":
            prepare(release, kubernetes, os.environ)
        else:
            Controller(release, kubernetes).run()
    except (Rejected, PortableError, OSError) as error:
        sys.exit(f"quorate: {error}")


if __name__ == "__main__":
    main(*sys.argv[1:])
