"""A daemon's configuration file."""

from quorate.runtime.errors import SettingsError
from quorate.runtime.settings import gather, settle
from tests.fuzz.strange_file import file_of

FILE = file_of("node.toml")


def samples():
    return [
        b"""name = "n1"
data-dir = "/var/lib/quorate"
listen = "0.0.0.0:7101"
snapshot-entries = 1_000
join = false

[peers]
n1 = "db1.example:7101"
"n.2" = "[::1]:7101"  # a comment

[client-peers]
n1 = 'h:1'
""",
        b"""name = '''n1'''
data-dir = "d\\u0031"
peers = {n1 = "h:1", n2 = "h:2"}
witnesses = ["n2"]
sync = "interval(5)"
""",
        b"""peers.n1 = 'h:1'
name = "n1"
data-dir = \"""d\""" # "
election-timeout-ms = 0x1F4
""",
    ]


def parse(data):
    FILE.write_bytes(data)
    try:
        settle(gather({"config": str(FILE)}, {}))
    except SettingsError as error:
        assert len(str(error).splitlines()) == 1, error
        return False
    return True
