"""The state machine of scripted deploys."""

from quorate.transport_sim.world.application import Application
from quorate.transport_sim.world.machine import SnapshotMachine


class Releases(Application):
    """Starts each host with the class that was deployed to it."""

    def __init__(self, first):
        super().__init__(first)
        self.follows_levels = True
        self.classes = {}

    def machine(self, owner=None, **_):
        if owner is None:
            return SnapshotMachine()  # the checkers need only the commands
        return super().machine(owner, agrees=False, make=self.classes.get(owner))
