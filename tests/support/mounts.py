"""A mount namespace, for tests that need small or read-only file systems."""

import os
import subprocess

import pytest

REQUIRED = "QUORATE_REQUIRE_NAMESPACES"
IN_A_NAMESPACE = ("unshare", "--map-root-user", "--mount")


@pytest.fixture
def namespace():
    """How a command gets file systems of its own."""
    try:
        subprocess.run([*IN_A_NAMESPACE, "true"], check=True, capture_output=True)
    except (OSError, subprocess.CalledProcessError) as error:
        if os.environ.get(REQUIRED):
            raise
        pytest.skip(f"no mount namespace can be made here: {error}")
    return IN_A_NAMESPACE
