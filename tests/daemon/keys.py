"""Key files and an allow-list for daemons."""

from quorate.transport_zmq.security.allow_list_file import allow
from quorate.transport_zmq.security.keys import KeyPair


class Keys:
    """Files of keys, and the list of those that are allowed, as `quorate keys` leaves them."""

    def __init__(self, folder):
        self.folder = folder
        self.allowed = folder / "allowed"
        self.pairs = {}

    def make(self, name, role):
        """Makes a key in the place of the one before, and allows it beside that."""
        self.pairs[name] = KeyPair.generate()
        file = self.folder / name
        file.unlink(missing_ok=True)
        self.pairs[name].save(file)
        allow(self.allowed, name, [role], self.pairs[name].public)
        return self.pairs[name]
