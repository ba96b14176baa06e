"""`quorate secret`: create the secret that the members of a cluster share."""

from __future__ import annotations

import click

from quorate.transport_zmq.security import secret


@click.group("secret")
def command() -> None:
    """Create the secret that the members of a cluster share.

    Members derive their encryption keys from the secret. Give it to every member, in QUORATE_SECRET or --secret-file,
    and to nobody else: anyone who has it can act as any member. Clients get tokens (quorate token --help).

    \b
      export QUORATE_SECRET=$(quorate secret generate)

    The variable or file may list several secrets, separated by commas or line breaks. A member uses the first, and
    accepts all. To rotate the secret without downtime, finish each step on all members before you start the next.
    Members reload a changed file by themselves; restart them one at a time to change the variable.

    \b
      1. List OLD,NEW.
      2. Create the tokens again, and restart the clients with them.
      3. List NEW,OLD.
      4. List only NEW. The old tokens stop working.
    """


@command.command()
def generate() -> None:
    """Print a new random secret.

    \b
      export QUORATE_SECRET=$(quorate secret generate)
      (umask 077; quorate secret generate > secret)

    \b
    Exit codes:
      0  printed
    """
    click.echo(secret.generate())
