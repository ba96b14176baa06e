"""Writes the golden frames as lines of hexadecimal digits: one folder per wire version, one file per message class.

    .venv/bin/python -m tests.golden.wire.write

Only a new wire version may add files, and existing files must never change: members on two versions talk to each
other during a rolling upgrade.
"""

from pathlib import Path

from quorate.transport_zmq.wire.codec import MessagePacker
from quorate.transport_zmq.wire.frame import PEER, Header
from quorate.transport_zmq.wire.rows import END
from quorate.transport_zmq.wire.versions import readable
from tests import board_code  # noqa: F401
from tests.golden.wire.samples import CLUSTER, INCARNATION, MESSAGES, NEW_IN

FOLDER = Path(__file__).resolve().parent


def golden_frame(message, version):
    header = Header(PEER, CLUSTER, INCARNATION, message.sender, "n2", "n1.example:7000", "n1.example:7001")
    return header.encode(version) + MessagePacker().pack(message)[0] + END


def messages_of(version):
    """The samples of all classes that a wire version has."""
    later = [kind for since, kinds in NEW_IN.items() if since > version for kind in kinds]
    return [message for message in MESSAGES if type(message) not in later]


SAMPLES = [(version, message) for version in readable() for message in messages_of(version)]


def file_of(kind, version):
    return FOLDER / f"v{version}" / f"{kind.__name__}.hex"


def write():
    for version, message in SAMPLES:
        digits = golden_frame(message, version).hex()
        lines = [digits[at : at + 80] for at in range(0, len(digits), 80)]
        file = file_of(type(message), version)
        file.parent.mkdir(exist_ok=True)
        file.write_text("\n".join(lines) + "\n", encoding="ascii")


if __name__ == "__main__":
    write()
