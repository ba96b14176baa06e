"""Clients of a Helm release: python -m tests.kubernetes.clients HISTORY

They take their configuration from the environment that the chart provides, and run continuously. For each line of
input, "written" is printed once another write is acknowledged. At the end they read everything and save their history
for `quorate sim check`.
"""

import os
import random
import sys
import time

import gevent

from quorate import Client, KeyPair
from tests.faults.judge import read_all
from tests.faults.workload import Worker
from transport_sim.histories import KV, PUT, Recorder, write_history

CLIENTS = 4
TIMEOUT_S = 100.0  # for pods that restart while much else runs on this machine
WEIGHTS = {"touch": 3, "keep": 2}


def main(file):
    recorder = Recorder(time.monotonic, KV)
    with Client(
        os.environ["QUORATE_ENDPOINTS"],
        keys=KeyPair.load(os.environ["QUORATE_CLIENT_KEY_FILE"]),
        server_keys=os.environ["QUORATE_SERVER_KEY"].split(),
    ) as client:
        workers = []
        for number in range(CLIENTS):
            worker = Worker(number, client, 0, recorder, None, random.Random(number), TIMEOUT_S, WEIGHTS)
            workers.append(gevent.spawn(worker.run))
        threads = gevent.get_hub().threadpool
        for number, _ in enumerate(iter(lambda: threads.apply(sys.stdin.readline), "")):
            pending = recorder.begin(CLIENTS, PUT, f"asked-{number}", "written")
            client.put(f"asked-{number}", "written", TIMEOUT_S)
            pending.end()
            print("written", flush=True)
        gevent.killall(workers)
        operations = recorder.operations
        write_history(file, [*operations, *read_all(client, sorted({each.key for each in operations}), KV)])


if __name__ == "__main__":
    main(*sys.argv[1:])
