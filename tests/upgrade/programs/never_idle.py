"""The command line of 0.4.0, whose typed machine takes no snapshot when writes pause: as under steady load."""

from quorate.cli.main import main
from quorate.raft.driver.idle_snapshots import IdleSnapshots

IdleSnapshots.is_enabled = False
main()
