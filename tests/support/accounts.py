"""Acting as another account."""

import os
from contextlib import contextmanager

import pytest

OTHER = 61_234  # has no entry in /etc/passwd, like a container's user


@contextmanager
def as_other_account():
    """Change this process's effective user. The variables stay, as they do when a server drops its privileges.

    The block must import nothing, since that user may be unable to read Python's own files.
    """
    if os.geteuid():
        pytest.skip("only root can act as another account")
    os.seteuid(OTHER)
    try:
        yield
    finally:
        os.seteuid(0)
