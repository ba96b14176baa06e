"""A client process that runs under any release: clients.py ENDPOINTS KEY_FILE SERVER_KEYS FIRST HISTORY

Its clients write and read until SIGTERM, print a line for each acknowledged write, and save their history for
`quorate sim check`. This file may use only APIs that earlier releases have too.
"""

import random
import signal
import sys
import time
from pathlib import Path

import gevent
from gevent.event import Event

from actors import OutcomeUnknown, Unavailable
from transport_sim.histories import CAS, GET, KV, PUT, Recorder, write_history
from transport_zmq import Client, KeyPair

CLIENTS = 3
TIMEOUT_S = 20.0
PAUSE_S = 0.18
EPOCH_S = 5  # keys are used for so long only, so that each is judged by itself


def work(number, client, recorder):
    chance = random.Random(number)
    seen = {}
    while True:
        gevent.sleep(chance.uniform(0, PAUSE_S))
        key, value = f"key {int(time.monotonic() / EPOCH_S)} {chance.randrange(2)}", f"{number} {time.monotonic_ns()}"
        op, expected = chance.choice((GET, PUT, CAS)), seen.get(key)
        if op == GET:
            pending = recorder.begin(number, GET, key)
        elif op == PUT:
            pending = recorder.begin(number, PUT, key, value)
        else:
            pending = recorder.begin(number, CAS, key, value, expected)
        try:
            if op == GET:
                found = client.get(key, TIMEOUT_S)
                result = seen[key] = None if found is None else found.decode()
            elif op == PUT:
                result = client.put(key, value, timeout=TIMEOUT_S)
            else:
                result = client.cas(key, expected, value, TIMEOUT_S)
        except OutcomeUnknown:
            continue
        except Unavailable:
            pending.discard()
            continue
        pending.end(result)
        if op != GET:
            print(key, flush=True)


def main(endpoints, key_file, server_keys, first, history):
    over = Event()
    gevent.signal_handler(signal.SIGTERM, over.set)
    recorder = Recorder(time.monotonic, KV)
    with Client(endpoints, keys=KeyPair.load(Path(key_file)), server_keys=server_keys.split()) as client:
        workers = [gevent.spawn(work, int(first) + number, client, recorder) for number in range(CLIENTS)]
        over.wait()
        failed = [worker.exception for worker in workers if worker.exception]
        gevent.killall(workers)
    write_history(Path(history), recorder.operations)
    sys.exit(f"clients failed: {failed}" if failed else 0)


if __name__ == "__main__":
    main(*sys.argv[1:])
