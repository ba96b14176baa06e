"""A mount namespace, for tests that need small or read-only file systems."""

import subprocess

import pytest

from tests.support.programs import unavailable

IN_A_NAMESPACE = ("unshare", "--map-root-user", "--mount")


@pytest.fixture
def namespace():
    """How a command gets file systems of its own."""
    try:
        subprocess.run([*IN_A_NAMESPACE, "true"], check=True, capture_output=True)
    except (OSError, subprocess.CalledProcessError) as error:
        unavailable(f"no mount namespace can be made here: {error}")
    return IN_A_NAMESPACE
