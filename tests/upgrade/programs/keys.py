"""Creates keys and an allow-list under any release: keys.py FOLDER NAME=ROLE ...

The last line of output is one JSON object: the public keys, by name.
"""

import json
import sys
from pathlib import Path

from quorate import cli
from transport_zmq import KeyPair


def main(folder, *who):
    folder, public = Path(folder), {}
    for name, role in (each.split("=") for each in who):
        for arguments in (
            ("generate", folder / name),
            ("allow", folder / "allowed", name, "--role", role, "--key-file", folder / name),
        ):
            cli.main(["keys", *map(str, arguments)], standalone_mode=False)
        public[name] = KeyPair.load(folder / name).public
    print(json.dumps(public))


if __name__ == "__main__":
    main(*sys.argv[1:])
