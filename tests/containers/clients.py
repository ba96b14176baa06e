"""The clients, on the members' network: python3 -m tests.containers.clients ENDPOINTS SEED FOLDER

They run until SIGTERM, then write verdict.json to the folder: whether their history is linearizable, no acknowledged
write is lost, and all members have the same state.
"""

import json
import sys
from pathlib import Path

from quorate import Client
from quorate.actors.errors import Unavailable
from tests.faults import judge, workload
from tests.faults.store import DIGEST, DigestStore
from tests.support.waiting import until

FIRST = 100
# Nobody reads what is stale, since it may be as old as a fault lasts, and that hangs on the machine.
WORKERS = [
    (attempt_timeout_s, {step: weight for step, weight in weights.items() if step != "look"})
    for attempt_timeout_s, weights in workload.WORKERS
]


def main(endpoints, seed, folder):
    folder = Path(folder)
    workload.main(endpoints, FIRST, seed, folder, WORKERS)
    with Client(endpoints, machine=DigestStore) as client:

        def are_level():
            try:
                answers = [client.read_stale(DIGEST, 5, node=node).value for node in range(len(endpoints.split(",")))]
            except Unavailable:
                return False
            return len({answer.value for answer in answers}) == 1

        problems, figures = judge.histories(folder, client, 1)
        until(are_level, "do all members hold the same")
    verdict = {"problems": problems, "histories": figures}
    (folder / "verdict.json").write_text(json.dumps(verdict), encoding="utf-8")


if __name__ == "__main__":
    main(*sys.argv[1:])
