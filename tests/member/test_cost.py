"""The Python calls that one lone request costs three members, so that no feature taxes every request unnoticed.

The members share one thread, and their timers are slow. Timers and a busy machine only add calls, and different ones
each time, so each function counts with the fewest calls that any attempt needed.
"""

import json
import operator
import os
import sys
from collections import Counter
from functools import reduce
from itertools import takewhile
from pathlib import Path
from traceback import walk_stack

import gevent

from quorate.actors.runtime import background, gevent_actor
from quorate.actors.storage import directory
from quorate.raft.node import Node
from tests.member.members import T, create, leader_of, running
from tests.support import timeouts
from tests.support.daemons import CHECKOUT

MAX_WRITE_CALLS = 850  # an undisturbed write has 805
MAX_READ_CALLS = 610  # and a read 600
MAX_FILES = 18  # from `put` to the node, with the loop's watchdog, the wall clock's guard and the check for cache keys
MESSAGES = 4  # to each follower and back
WATCHDOGS = ("loop_watch.py", "inbound.py")  # they run by the clock, which no request affects
ATTEMPTS = 100
AFTERWARDS_S = 0.001  # for the second follower's response


def cost_of(request, applied):
    """Return the number of calls for a request, from the attempts in which no member lagged."""
    whole = Counter({Node.step.__code__: MESSAGES, Node.applied.__code__: applied})
    attempts = [calls_during(request) for _ in range(ATTEMPTS)]
    return reduce(operator.and_, [calls for calls in attempts if calls >= whole]).total()


def files_before_the_node(write):
    """Return our files in which every write runs code before it reaches the node."""
    ours = tuple(str(CHECKOUT / package) for package in ("actors", "quorate", "raft", "transport_zmq"))
    attempts = [takewhile(Node.propose_all.__code__.__ne__, calls_during(write)) for _ in range(ATTEMPTS)]
    files = set.intersection(*({code.co_filename for code in attempt} for attempt in attempts))
    return sorted(file for file in files if file.startswith(ours))


def calls_during(request):
    """Count the calls of each function, in order, on this thread and the members'."""
    calls = []

    def count(frame, event, argument):
        if event == "call" and not any(each.f_code.co_filename.endswith(WATCHDOGS) for each, _ in walk_stack(frame)):
            calls.append(frame.f_code)

    def finish():
        gevent.sleep(AFTERWARDS_S)
        sys.setprofile(None)

    background.call(lambda: sys.setprofile(count))
    sys.setprofile(count)
    try:
        request()
    finally:
        sys.setprofile(None)
        background.call(finish)
    return Counter(calls)


def measure(folder):
    directory.QUICK_S = directory.ALONE_S = directory.STALL_S = 10.0  # a slow machine must not hand writes to a thread
    directory.QUICK_WRITES = 0
    gevent_actor.MAX_TURN_S = 10.0  # nor leave work to the next batch
    members = create(folder, sync="never", election_timeout_ms=2000, heartbeat_interval_ms=600)
    for member in members:
        vars(member._lifecycle.settings.config)["commit_delay_ms"] = 1000
    with running(members):
        leader = leader_of(members)
        write = cost_of(lambda: leader.put("key", "value", timeout=T), applied=3)
        read = cost_of(lambda: leader.get("key", T), applied=0)
        files = files_before_the_node(lambda: leader.put("key", "value", timeout=T))
    return write, read, files


def test_lone_requests_stay_within_their_budgets(tmp_path):
    # In its own process, because earlier tests leave event loops and watchers behind, whose calls would count.
    ran = timeouts.run([sys.executable, "-m", "tests.member.test_cost", str(tmp_path)], 4 * T, os.environ, CHECKOUT)

    assert ran.returncode == 0, ran.stderr
    write, read, files = json.loads(ran.stdout)
    assert write <= MAX_WRITE_CALLS
    assert read <= MAX_READ_CALLS
    assert 0 < len(files) < MAX_FILES, files


if __name__ == "__main__":
    print(json.dumps(measure(Path(sys.argv[1]))))
