import json
from pathlib import Path

import pytest

from tests.support.socket_fixtures import closing, nothing_left_behind
from tests.upgrade import programs

__all__ = ["closing", "nothing_left_behind"]

PEERS = ("n1", "n2", "n3", "n4", "n5")
MAKE_KEYS = Path(__file__).with_name("keys.py")
ROLES = {**dict.fromkeys(PEERS, "peer"), "ann": "client", "root": "admin"}


@pytest.fixture(scope="session")
def released():
    """The first release, 229e916."""
    return programs.released(programs.FIRST)


@pytest.fixture(scope="session")
def previous():
    """The second release, e54d83b."""
    return programs.released(programs.PREVIOUS)


@pytest.fixture(
    scope="session", params=[programs.PREVIOUS, programs.THIRD, programs.FOURTH], ids=lambda commit: commit[:7]
)
def typed_release(request):
    """Each release that has typed machines."""
    return programs.released(request.param)


class Keys:
    """Files of keys and the list `allowed`, as the released program wrote them.

    Attributes:
        folder: where they are, by name.
        public: the public keys, by name.
    """

    def __init__(self, folder, released):
        self.folder = folder
        told = released.run_file(MAKE_KEYS, folder, *(f"{name}={role}" for name, role in ROLES.items()))
        self.public = json.loads(told.splitlines()[-1])

    def of_member(self, id):
        """What a daemon with these keys is told."""
        return ["--key-file", self.folder / id, "--allow-list", self.folder / "allowed"]

    def of_client(self, name, servers):
        """What a command is told that asks these members."""
        server_keys = [word for id in servers for word in ("--server-key", self.public[id])]
        return ["--key-file", self.folder / name, *server_keys]


@pytest.fixture(scope="session")
def keys(tmp_path_factory, released):
    # With a "_": the released program takes a path of exactly 40 characters for a key if each may be in one.
    return Keys(tmp_path_factory.mktemp("keys_of_all"), released)
