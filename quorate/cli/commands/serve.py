"""`quorate serve`: run one member of a cluster."""

from __future__ import annotations

import sys
from typing import Any

import click

from quorate.actors.log import logger
from quorate.daemon import logs
from quorate.daemon.maelstrom.service import MaelstromService
from quorate.daemon.service import CannotStart, Service
from quorate.runtime.errors import SettingsError
from quorate.runtime.settings import settle

from .asking import complain
from .settings_options import gathered, misspelt_variables, refuse, with_options


@click.command("serve")
@with_options
@click.option(
    "--maelstrom",
    is_flag=True,
    help="Serve as a node of Maelstrom, a test bench for distributed systems: exchange messages as lines of JSON on "
    "stdin and stdout, and open no port.",
)
def command(maelstrom: bool, **flags: Any) -> None:
    """Run one member of a cluster, until SIGTERM or Ctrl-C.

    To start a cluster of three on one machine, run each command in a terminal of its own, with ALL set in each:

    \b
      ALL=n1=127.0.0.1:7101,n2=127.0.0.1:7102,n3=127.0.0.1:7103
      quorate serve --name n1 --data-dir d1 --listen 127.0.0.1:7101 \\
          --client-listen 127.0.0.1:7201 --http 127.0.0.1:7301 --peers $ALL
      quorate serve --name n2 --data-dir d2 --listen 127.0.0.1:7102 \\
          --client-listen 127.0.0.1:7202 --http 127.0.0.1:7302 --peers $ALL
      quorate serve --name n3 --data-dir d3 --listen 127.0.0.1:7103 \\
          --client-listen 127.0.0.1:7203 --http 127.0.0.1:7303 --peers $ALL

    If members run on several machines, give them all one secret in QUORATE_SECRET or --secret-file (quorate secret
    --help), or each a key (quorate keys --help). A new cluster waits for all of its members. Others join later by
    themselves, also after a lost disk. Or start a new member with a bare --join, then run quorate member add.

    Every option can be a flag, the environment variable in brackets, or a line of the --config file; a flag overrides a
    variable, and a variable the file. quorate config show prints the settings and where each comes from.

    The first SIGTERM or Ctrl-C shuts down cleanly: the member hands over leadership, answers pending requests and syncs
    its data. A second signal exits immediately. The secret file, the allow-list and the board keys are reloaded
    when they change, and on SIGHUP. systemd is notified when the member can serve (Type=notify).

    \b
    Exit codes:
      0         clean shutdown
      1         the node failed while running, or its stop left no complete backup in the bucket; the log says why
      2         invalid settings or keys
      3         the data directory is in use, damaged, foreign, or too new
      4         a port is in use
      130, 143  killed by a second Ctrl-C or SIGTERM, or by one during startup
    """
    given = gathered(flags)
    service: Service | MaelstromService
    try:
        service = MaelstromService(given) if maelstrom else Service(settle(given))
    except SettingsError as error:
        for problem in misspelt_variables():
            complain(problem)  # a misspelt variable may have caused the error
        refuse(error)
    settings = service.settings
    log = logs.set_up(settings.name, settings.log_level, settings.log_format)
    for problem in misspelt_variables():
        logger.warning(problem)
    try:
        code = service.run(log)
    except CannotStart as error:
        log.close()
        refuse(error, error.code)
    finally:
        log.close()
    sys.exit(code)
