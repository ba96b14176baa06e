"""The image, built from this checkout with the exact command given in its Dockerfile."""

import fcntl
import os
from contextlib import contextmanager
from functools import cache
from pathlib import Path

from tests.containers.podman import FETCHED, podman
from tests.support.daemons import CHECKOUT

COMMAND = ("build", "-t", "quorate", "-f", "ops/docker/Dockerfile", ".")
BASE = "python:3.15-slim"
NAME = "localhost/quorate:latest"
ENVIRONMENT = {**os.environ, "BUILDAH_FORMAT": "docker"}  # keeps the health check, as `docker build` does
CERTIFICATES = Path("/etc/ssl/certs/ca-certificates.crt")
IN_BUILD = "/etc/pip-certificates"


@cache
def image():
    """The id of the image. What has not changed since the last build is taken from there, by content."""
    FETCHED.mkdir(exist_ok=True)
    with _alone():
        podman(*COMMAND, "--quiet", *package_index(), cwd=CHECKOUT, env=ENVIRONMENT)
        return podman("image", "inspect", "--format", "{{.Id}}", NAME)


@cache
def archive():
    """The path of the image as an archive, which `ctr images import` and `docker load` take; its name is `NAME`."""
    id = image()
    file = FETCHED / f"quorate-{id[:12]}.tar"
    with _alone():
        if not file.exists():
            for old in FETCHED.glob("quorate-*.tar"):
                old.unlink()
            partial = file.with_suffix(".partial")
            partial.unlink(missing_ok=True)
            podman("save", "--quiet", "--output", partial, NAME)
            partial.rename(file)
    return file


def package_index():
    """The options with which a build reaches the packages that this machine does."""
    return ("--network", "host", *_certificates())


def _certificates():
    """Lets pip in the build trust whom this machine trusts."""
    if not CERTIFICATES.exists():
        return ()
    settings = FETCHED / "pip.conf"
    settings.write_text(f"[global]\ncert = {IN_BUILD}\n", encoding="utf-8")
    return ("-v", f"{CERTIFICATES}:{IN_BUILD}:ro", "-v", f"{settings}:/etc/pip.conf:ro")


@contextmanager
def _alone():
    """Other processes of a test run wait, and find what this one has built."""
    with open(FETCHED / "lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield
