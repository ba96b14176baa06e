"""The program behind `clients.Clients`. It finds its cluster and credentials in the environment, as a pod does.

python -m tests.kubernetes.workload write HISTORY
    Writes and reads until its input ends, then saves the history. It answers each line of input with "written" once
    another write is acknowledged, or with the first error that any call has raised.
python -m tests.kubernetes.workload read HISTORY
    Reads every key of the history, and adds these reads to it.
"""

import secrets
import sys
import time
from itertools import count

import gevent

from quorate import Client
from quorate.transport_sim.histories import GET, KV, PUT, Recorder, read_history, write_history
from tests.faults.judge import read_all

WORKERS = 2
PAUSE_S = 0.2  # other tests need the CPU
TIMEOUT_S = 3600.0  # the test gives up earlier
ONCE = "once"  # in the keys that are written only once


class Workload:
    def __init__(self, client):
        self.recorder = Recorder(time.monotonic, KV)
        self._client = client
        self._prefix = secrets.token_hex(4)  # other scenarios use the same cluster

    def work(self, process):
        for step in count():
            self.put(process, f"{ONCE}-{process}-{step}", "written")
            self.put(process, "shared", f"{process}-{step}")
            gevent.sleep(PAUSE_S)
            self.get(process, "shared")

    def put(self, process, name, value):
        key = f"{self._prefix}/{name}"
        pending = self.recorder.begin(process, PUT, key, value)
        self._client.put(key, value, timeout=TIMEOUT_S)
        pending.end()

    def get(self, process, name):
        key = f"{self._prefix}/{name}"
        pending = self.recorder.begin(process, GET, key)
        value = self._client.get(key, TIMEOUT_S)
        pending.end(value and value.decode())


def write(client, history):
    workload = Workload(client)
    workers = [gevent.spawn(workload.work, process) for process in range(WORKERS)]
    threads = gevent.get_hub().threadpool
    for number, _ in enumerate(iter(lambda: threads.apply(sys.stdin.readline), "")):
        asked = gevent.spawn(workload.put, WORKERS + number, f"{ONCE}-asked-{number}", "written")
        asked.join()
        errors = [each.exception for each in (*workers, asked) if each.exception]
        print(repr(errors[0]) if errors else "written", flush=True)
    gevent.killall(workers)
    write_history(history, workload.recorder.operations)


def read(client, history):
    operations = read_history(history, KV)
    write_history(history, [*operations, *read_all(client, sorted({each.key for each in operations}), KV)])


def main(task, history):
    gevent.get_hub().exception_stream = None  # both tasks report only the first error
    with Client() as client:
        {"write": write, "read": read}[task](client, history)


if __name__ == "__main__":
    main(*sys.argv[1:])
