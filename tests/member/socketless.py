"""Imitates the places in which a directory cannot hold a Unix socket, for the rest of this process."""

import errno
import os
import sys
from pathlib import Path

SYSTEMS = MACOS, DOCKER_DESKTOP, WSL = "macOS", "Docker Desktop", "WSL 2"


def imitate(system, project):
    """macOS has no /proc to shorten a path. Docker Desktop's bind mounts refuse `chmod`, and WSL's drives `bind`."""
    real_stat = os.stat

    def is_in_project(path):
        return isinstance(path, str | os.PathLike) and Path(os.path.realpath(path)).is_relative_to(project)

    def stat_without_proc(path, **keywords):
        return real_stat("" if str(path).startswith("/proc/") else path, **keywords)

    def refuse(event, arguments):
        if system == WSL and event in ("socket.bind", "socket.connect") and is_in_project(arguments[1]):
            raise OSError(errno.EOPNOTSUPP, os.strerror(errno.EOPNOTSUPP))
        if system == DOCKER_DESKTOP and event == "os.chmod" and is_in_project(arguments[0]):
            raise OSError(errno.EINVAL, os.strerror(errno.EINVAL))

    if system == MACOS:
        os.stat = stat_without_proc
    sys.addaudithook(refuse)
