"""A process that uses queues under 0.3.0: queue_user.py ENDPOINTS

Each line of standard input is a JSON list: a method of `User` and its arguments. The results are JSON, too.
"""

import json
import sys
import threading
import time
from contextlib import suppress

from quorate import Client, Queue, QueueEmpty, QueueFull

T = 60.0
JOB_S = 0.05  # 0.3.0 claims more slowly, so it gets a job only while the newer workers are busy


class Failed(Exception):
    pass


def handle(job, runs):
    """Record a run. Every third job fails its first attempt."""
    runs.append([job.value, job.attempt])
    time.sleep(JOB_S)
    if job.value % 3 == 0 and job.attempt == 1:
        raise Failed


class User:
    def __init__(self, client):
        self._client = client
        self._blocks = {}

    def open(self, name, settings):
        self._queue = Queue(self._client, name, int, **settings)

    def put(self, value, delay=0):
        try:
            return self._queue.put(value, delay=delay, timeout=T)
        except QueueFull:
            return "full"

    def take(self):
        block = self._queue.take(T)
        job = block.__enter__()
        self._blocks[job.value] = block
        return [job.value, job.attempt]

    def finish(self, value):
        self._blocks.pop(value).__exit__(None, None, None)

    def fail(self, value):
        self._blocks.pop(value).__exit__(Failed, Failed("on purpose"), None)

    def length(self):
        return self._queue.length(T)

    def dead(self):
        return [[letter.value, letter.attempts] for letter in self._queue.dead_letters(T)]

    def requeue(self):
        return self._queue.requeue(timeout=T)

    def discard(self):
        return self._queue.discard(timeout=T)

    def start_loop(self):
        self._runs = []
        self._is_stopping = False
        self._thread = threading.Thread(target=self._loop, daemon=True)
        self._thread.start()

    def runs(self):
        assert self._thread.is_alive()
        return list(self._runs)

    def stop_loop(self):
        self._is_stopping = True
        self._thread.join()

    def _loop(self):
        while not self._is_stopping:
            with suppress(QueueEmpty, Failed), self._queue.take(0.5) as job:
                handle(job, self._runs)


if __name__ == "__main__":
    with Client(sys.argv[1]) as client:
        user = User(client)
        for line in sys.stdin:
            name, *arguments = json.loads(line)
            print(json.dumps(getattr(user, name)(*arguments)), flush=True)
