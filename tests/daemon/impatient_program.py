"""The current version, with a short timeout for a hung disk.

python -m tests.daemon.impatient_program serve …
"""

import quorate.cli.main
from quorate.daemon import service
from quorate.runtime import disk_watch

service.DISK_S = disk_watch.HANGS_S = 0.2

if __name__ == "__main__":
    quorate.cli.main.main()
