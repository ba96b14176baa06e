"""One cluster for all these tests, and a namespace for each release.

To use a cluster that is already running, see `python -m tests.kubernetes`.
"""

import compileall
import json
import os
import secrets
import subprocess
import sys
from pathlib import Path

import pytest

from tests.bucket.server import WEED
from tests.containers.image import archive
from tests.kubernetes.cluster import RUNNING, Cluster, started
from tests.kubernetes.namespace import Namespace
from tests.kubernetes.programs import require
from tests.kubernetes.release import Release
from tests.support import installed
from tests.support.daemons import CHECKOUT
from tests.support.programs import unavailable

NAMESPACES = pytest.StashKey[list]()


@pytest.fixture(scope="package")
def kubernetes(tmp_path_factory):
    """A cluster of three nodes that have our image."""
    require()
    if running := os.environ.get(RUNNING):
        yield Cluster(Path(running))
    else:
        with started(tmp_path_factory.mktemp("kubernetes"), archive()) as cluster:
            yield cluster


@pytest.fixture(scope="package")
def tag(kubernetes, request):
    """The tag of the image with this checkout's code, which a cluster that was already running gets as a layer."""
    return request.getfixturevalue("add_image")() if os.environ.get(RUNNING) else "latest"


@pytest.fixture(scope="package")
def app_tag(add_image):
    """The tag of an image with this checkout's code and the FastAPI examples."""
    web = CHECKOUT / "examples" / "web"
    return add_image(web / "service.py", web / "tickets.py")


@pytest.fixture(scope="package")
def add_image(kubernetes, tmp_path_factory):
    """A function that gives the nodes an image with this checkout's code and further modules, and returns its tag."""
    folder = tmp_path_factory.mktemp("code")
    installed.build(folder)
    compileall.compile_dir(folder, quiet=1)

    def add(*modules):
        tag = f"code-{secrets.token_hex(4)}"
        kubernetes.add_image(tag, [*folder.iterdir(), *modules])
        return tag

    return add


@pytest.fixture(scope="package")
def new_bucket(kubernetes):
    """A function that returns the URL of an unused prefix on a real S3 server, and the variables that lead there."""
    if not WEED.exists():
        unavailable("SeaweedFS is missing; run tests/bucket/fetch")
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with kubernetes.start(sys.executable, "-m", "tests.kubernetes.s3", **pipes) as server:

        def create():
            print(file=server.stdin, flush=True)
            return json.loads(server.stdout.readline())

        yield create


@pytest.fixture(scope="package")
def new_namespace(kubernetes, tmp_path_factory):
    """A function that creates a namespace, which lasts as long as the fixture or test whose `request` it is given."""

    def create(request):
        kubernetes.free_volumes()
        namespace = Namespace(kubernetes, tmp_path_factory.mktemp("namespace"))
        in_use = request.config.stash.setdefault(NAMESPACES, [])
        in_use.append(namespace)
        request.addfinalizer(namespace.delete)
        request.addfinalizer(lambda: in_use.remove(namespace))
        return namespace

    return create


@pytest.fixture
def namespace(request, new_namespace):
    return new_namespace(request)


@pytest.fixture
def release(namespace, tag):
    """A release for one test, not yet installed."""
    return Release(namespace, tag)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item):
    report = yield
    if report.failed:
        report.sections += [(each.name, each.describe()) for each in item.config.stash.get(NAMESPACES, ())]
    return report
