import json

import pytest

from tests.support.socket_fixtures import closing, nothing_left_behind
from tests.upgrade.releases import V0_1_EARLY, released

__all__ = ["closing", "nothing_left_behind"]

PEERS = ("n1", "n2", "n3", "n4", "n5")
ROLES = {**dict.fromkeys(PEERS, "peer"), "ann": "client", "root": "admin"}


class Keys:
    """Files of keys and the list `allowed`, as the first release wrote them.

    Attributes:
        folder: where they are, by name.
        public: the public keys, by name.
    """

    def __init__(self, folder):
        self.folder = folder
        printed = released(V0_1_EARLY).run_file("keys.py", folder, *(f"{name}={role}" for name, role in ROLES.items()))
        self.public = json.loads(printed.splitlines()[-1])

    def of_member(self, id):
        """What a daemon with these keys is told."""
        return ["--key-file", self.folder / id, "--allow-list", self.folder / "allowed"]

    def of_client(self, name, servers):
        """What a command is told that asks these members."""
        server_keys = [word for id in servers for word in ("--server-key", self.public[id])]
        return ["--key-file", self.folder / name, *server_keys]


@pytest.fixture(scope="session")
def keys(tmp_path_factory):
    # With a "_": that release takes a path of exactly 40 characters for a key if each may be in one.
    return Keys(tmp_path_factory.mktemp("keys_of_all"))
