"""Actor references that send messages without envelopes.

pykka puts every message into an envelope, but only requests that expect a reply need one. Omitting the envelope saves
time.
"""

from __future__ import annotations

from typing import Any

from pykka import Actor, ActorDeadError, ActorRef
from pykka._envelope import Envelope
from pykka.messages import ProxyCall, ProxyGetAttr, ProxySetAttr, _ActorStop

_PYKKA = (ProxyCall, ProxyGetAttr, ProxySetAttr, _ActorStop)  # messages that pykka handles itself


class BareRef(ActorRef[Actor]):
    """An actor reference that sends messages bare, without a pykka envelope."""

    def tell(self, message: Any) -> None:
        """Send a message without waiting for a reply; raise `pykka.ActorDeadError` if the actor has stopped."""
        if self.actor_stopped.is_set():
            raise ActorDeadError(f"{self} not found")
        self.actor_inbox.put(Envelope(message) if isinstance(message, _PYKKA) else message)
