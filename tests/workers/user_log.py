"""Records the warnings and errors of the members of a run."""

from contextlib import contextmanager
from unittest.mock import patch

from greenlet import getcurrent

from quorate.member import changes, departure, leadership, lifecycle
from quorate.member.sharing import attachment, delays, process
from quorate.member.ticks import board, claim, scheduler, steward
from quorate.queues import failures
from quorate.transport_sim.world.checker_state import InvariantError
from tests.workers.threads import Thread

MODULES = (
    *(changes, departure, leadership, lifecycle),
    *(attachment, delays, process),
    *(board, claim, scheduler, steward),
)

WAITING = "schedules are paused"


class UserLog:
    """Takes the place of their logger."""

    def __init__(self, service):
        self.lines = []
        for module in MODULES:
            service.enter_context(patch.object(module, "logger", self))
        service.enter_context(patch.object(failures, "report", lambda message, _: self.error("{}", message)))

    def info(self, *_):
        pass

    def error(self, message, *arguments):
        thread = getcurrent()
        if not isinstance(thread, Thread) or thread.app.is_alive:  # the threads of a killed process still unwind
            self.lines.append(message.format(*arguments))

    warning = error

    def write(self, descriptor, line):
        """Take the place of `os.write`, with which an exiting process reports."""
        self.error("{}", line.decode())

    def count(self, words):
        return sum(words in line for line in self.lines)

    @contextmanager
    def expecting(self, promise, words, at_least=1, at_most=1):
        yield
        self.take(promise, words, at_least, at_most)

    def take(self, promise, words, at_least, at_most):
        """Require that this many lines have these words, and take them out of `lines`."""
        if not at_least <= self.count(words) <= at_most:
            raise InvariantError(promise, f"{words!r} is logged {self.count(words)} times: {self.lines[-3:]}")
        self.discard(words)

    def require_empty(self, promise):
        if self.lines:
            raise InvariantError(promise, f"a member logs without a cause: {self.lines[0]}")

    def discard(self, words):
        self.lines = [line for line in self.lines if words not in line]
