"""The driver: the actor that runs a `Node` over ports and connects it to a state machine. Start at `actor.py`."""
