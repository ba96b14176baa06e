"""A daemon's settings, from flags and environment variables."""

from quorate.daemon.settings import gather, settle

NEEDED = {"name": "n1", "data-dir": "d1"}


def settled(environment=(), **flags):
    texts = NEEDED | {name.replace("_", "-"): text for name, text in flags.items()}
    return settle(gather({name: text for name, text in texts.items() if text is not None}, dict(environment)))
