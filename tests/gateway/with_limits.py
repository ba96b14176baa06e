"""Runs `quorate` with other limits for the gateway: `python -m tests.gateway.with_limits JSON gateway ...`."""

import json
import sys
from functools import partial

from quorate.__main__ import main
from quorate.gateway import server

if __name__ == "__main__":
    server.Limits = partial(server.Limits, **json.loads(sys.argv.pop(1)))
    main()
