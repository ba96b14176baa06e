from contextlib import ExitStack

import pytest

from tests.django_app.projects import Project, start_project


@pytest.fixture(scope="session")
def new_project(tmp_path_factory):
    return start_project(tmp_path_factory.mktemp("startproject"))


@pytest.fixture
def project(new_project, tmp_path):
    """What `startproject mysite` creates, with an empty app `shop` and nothing about Quorate."""
    with ExitStack() as cleanup:
        yield Project(new_project, tmp_path, cleanup)
