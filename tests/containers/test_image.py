"""The image is small, and runs as docs/containers.md says."""

import json
import os

import pytest

from tests.containers.cluster import HARDENED
from tests.containers.image import BASE, image
from tests.containers.podman import attempt, podman
from tests.support.waiting import until

MAX_BYTES = 150_000_000
ALONE = ("-e", "QUORATE_NAME=n1", "-e", "QUORATE_PEERS=n1=127.0.0.1:7101", "-e", "QUORATE_INSECURE_BIND=true")
PROXY = ("-e", "http_proxy=http://127.0.0.1:9")  # as hosts give theirs to all containers; nobody is there
UNCOMPILED = """
import importlib.util, os, pathlib, sysconfig
files = [file for name in ("stdlib", "purelib") for file in pathlib.Path(sysconfig.get_path(name)).rglob("*.py")]
assert pathlib.Path(os.__file__) in files
print([file for file in files if not os.path.exists(importlib.util.cache_from_source(file))])
"""


def test_image_is_small():
    sizes = [int(podman("image", "inspect", "--format", "{{.Size}}", each)) for each in (image(), BASE)]
    assert sizes[0] - sizes[1] < MAX_BYTES


def test_image_has_the_package_version_and_supports_tracing_and_buckets():
    labels = json.loads(podman("image", "inspect", "--format", "{{json .Labels}}", image()))
    assert podman("run", "--rm", image(), "--version").endswith(f" {labels['org.opencontainers.image.version']}")
    extras = "import quorate.actors.tracing.spans, quorate.runtime.bucket.s3"
    podman("run", "--rm", "--entrypoint", "python3", image(), "-c", extras)


def test_image_has_no_pip():
    assert attempt("run", "--rm", "--entrypoint", "sh", image(), "-c", "command -v pip pip3").stdout == ""
    assert "No module named pip" in attempt("run", "--rm", "--entrypoint", "python3", image(), "-m", "pip").stderr


def test_every_module_has_bytecode():
    assert podman("run", "--rm", "--entrypoint", "python3", image(), "-c", UNCOMPILED) == "[]"


@pytest.mark.parametrize(
    ("user", "owner", "mode"),
    [
        ((), (10001, 10001), 0o700),
        (("--user", "20002:20002"), (20002, 20002), 0o700),
        (("--group-add", "3003"), (0, 3003), 0o2770),  # fsGroup of Kubernetes
    ],
    ids=["its own user", "another user", "a group"],
)
def test_image_runs_as_any_user_who_can_write_to_the_volume(tmp_path, user, owner, mode):
    volume = tmp_path / "volume"
    volume.mkdir()
    os.chown(volume, *owner)
    volume.chmod(mode)
    settings = (*HARDENED, "--network", "none", *user, "-v", f"{volume}:/var/lib/quorate", *ALONE, *PROXY)
    container = podman("run", "-d", *settings, image())
    try:
        until(lambda: "ready: serving" in attempt("logs", container).stderr, "does it serve")
        podman("exec", container, "quorate", "put", "color", "blue")
        podman("healthcheck", "run", container)
        podman("stop", "--time", "30", container)
        assert podman("container", "inspect", "--format", "{{.State.ExitCode}}", container) == "0"
        said = attempt("logs", container).stderr
        assert "other users may write" not in said
    finally:
        podman("rm", "--force", "--time", "0", "--volumes", container)
