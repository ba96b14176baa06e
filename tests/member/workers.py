"""Processes that share a member, each of which evaluates the expressions that a test sends it."""

import ast
import os
import signal
import subprocess
from concurrent.futures import ThreadPoolExecutor, wait

from tests.support.daemons import CLEAN_ENV
from tests.support.waiting import until
from tests.upgrade.releases import TODAYS

ADD = "member.calls.add(timeout=60)"
TALLY = """
class Tally(Machine):
    count: int

    @command
    def add(self) -> int:
        self.count += 1
        return self.count

    @query
    def total(self) -> int:
        return self.count
"""

_PROGRAM = """
import os, sys, threading
from quorate import *
{source}
member = Member(Tally, **{settings!r})
changes, leads = [], []

def job(lead):
    leads.append(lead)
    lead.lost.wait()

for line in sys.stdin:
    try:
        result = eval(line)
    except Exception as error:
        result = f"{{type(error).__name__}}: {{error}}"
    print(repr(result), flush=True)
"""


class Worker:
    def __init__(self, log, source, settings, program=TODAYS):
        self.log = log
        line = [program.python, "-P", "-c", _PROGRAM.format(source=source, settings=settings)]
        env = {**CLEAN_ENV, "PYTHONPATH": program.modules}
        with log.open("w") as errors:
            self.process = subprocess.Popen(
                line, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=errors, env=env, text=True
            )

    def __call__(self, expression):
        """Return the value of an expression, or the class and the text of its error."""
        print(expression, file=self.process.stdin, flush=True)
        reader = ThreadPoolExecutor(1)  # Windows cannot select on a pipe
        line = reader.submit(self.process.stdout.readline)
        reader.shutdown(wait=False)
        until(lambda: wait([line], 0.01).done, f"does {expression} return", 90)
        return ast.literal_eval(line.result())

    def until(self, expression):
        until(lambda: self(expression) is True, lambda: f"{expression}: {self(expression)} {self.log.read_text()}")

    @property
    def is_owner(self):
        return self("member._lifecycle.process.owner is not None")

    @property
    def has_copy(self):
        return self("member._lifecycle.process.attachment.readable is not None")

    def freeze(self):
        self.process.send_signal(signal.SIGSTOP)
        os.waitpid(self.process.pid, os.WUNTRACED)

    def thaw(self):
        self.process.send_signal(signal.SIGCONT)

    def exit(self):
        """Let the program end without closing its member."""
        self.process.stdin.close()
        until(lambda: self.process.poll() == 0)

    def close(self):
        with self.process:
            self.process.kill()
