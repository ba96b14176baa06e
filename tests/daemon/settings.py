"""A daemon's settings, from flags and environment variables."""

from types import SimpleNamespace

from quorate.runtime.settings import gather, settle

NEEDED = {"name": "n1", "data-dir": "d1"}
NODE_IS_DOWN = SimpleNamespace(is_alive=False, why_not_ready=lambda: "the node is down")  # for an HTTP port alone


def settled(environment=(), **flags):
    texts = NEEDED | {name.replace("_", "-"): text for name, text in flags.items()}
    return settle(gather({name: text for name, text in texts.items() if text is not None}, dict(environment)))
