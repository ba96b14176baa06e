"""A stand-in for a future version that current members must interoperate with. It supports a higher feature level and
a newer peer frame version, and sends such frames once that level is active.

python -m tests.daemon.later_program serve …
"""

from quorate.raft import features

features.FEATURE_LEVEL += 1  # before anybody reads it

import quorate.cli.main  # noqa: E402
from quorate.transport_zmq.wire.versions import SENT_FROM  # noqa: E402

SENT_FROM[max(SENT_FROM) + 1] = features.FEATURE_LEVEL

if __name__ == "__main__":
    quorate.cli.main.main()
