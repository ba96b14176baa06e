"""The floor: a baseline for the cost of a replicated, synced write without consensus.

Three processes and a client exchange the frames of a replicated log over ZeroMQ; they encode, decode, write and sync
them. There are no terms, checks or sessions, and no process may fail. The gap to a real cluster is the cost of
Quorate.

    python -m bench.floor leader FOLDER CLIENT_PORT PEER_PORT      one of the three processes, until it is killed
    python -m bench.floor follower FOLDER CLIENT_PORT PEER_PORT
    python -m bench.floor client CLIENT_PORT OUTSTANDING SECONDS VALUE_BYTES       prints the latencies, as JSON
"""

from __future__ import annotations

import gc
import json
import os
import subprocess
import sys
import threading
import time
from collections import deque
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from queue import SimpleQueue
from typing import Any

import msgpack
import zmq

from quorate.cli.bench.histogram import Histogram
from quorate.cli.bench.load import WARM_UP_PART
from quorate.system import files

FOLLOWERS = 2
FILE_BYTES = 1 << 26
NOBLOCK = int(zmq.NOBLOCK)

Parts = list[bytes]


class File:
    """A preallocated file that wraps around when it is full."""

    def __init__(self, path: Path) -> None:
        self._file = os.open(path, os.O_RDWR | os.O_CREAT | os.O_TRUNC)
        files.reserve(self._file, FILE_BYTES)
        self._offset = 0

    def write(self, data: bytes) -> None:
        if self._offset + len(data) > FILE_BYTES:
            self._offset = 0
        files.write_at(self._file, data, self._offset)
        self._offset += len(data)

    def sync(self) -> None:
        files.sync(self._file)


def waiting(socket: zmq.Socket[bytes]) -> Iterator[Parts]:
    """Yield the messages that have arrived."""
    while True:
        try:
            yield socket.recv_multipart(NOBLOCK)
        except zmq.Again:
            return


def follow(folder: Path, peer_port: int) -> None:
    """Write and sync everything received from the leader in one batch, and acknowledge the last index."""
    context: zmq.Context[zmq.Socket[bytes]] = zmq.Context.instance()
    socket = context.socket(zmq.DEALER)
    socket.connect(f"tcp://127.0.0.1:{peer_port}")
    socket.send(msgpack.packb(0))
    file = File(folder / f"follower-{os.getpid()}")
    table: dict[bytes, bytes] = {}
    while True:
        socket.poll()
        index = 0
        for (frame,) in waiting(socket):
            index, puts = msgpack.unpackb(frame)
            file.write(frame)
            table.update(puts)
        file.sync()
        socket.send(msgpack.packb(index))


def lead(folder: Path, client_port: int, peer_port: int) -> None:
    """Replicate the client's requests, and reply once two of the three processes have synced them."""
    context: zmq.Context[zmq.Socket[bytes]] = zmq.Context.instance()
    clients, peers, synced = context.socket(zmq.ROUTER), context.socket(zmq.ROUTER), context.socket(zmq.PAIR)
    clients.bind(f"tcp://127.0.0.1:{client_port}")
    peers.bind(f"tcp://127.0.0.1:{peer_port}")
    synced.bind("inproc://synced")
    file = File(folder / "leader")
    wanted: SimpleQueue[int] = SimpleQueue()
    threading.Thread(target=_sync, args=(context, file, wanted), daemon=True).start()
    poller = zmq.Poller()
    for socket in (clients, peers, synced):
        poller.register(socket, zmq.POLLIN)
    reached: dict[bytes, int] = {}
    while len(reached) < FOLLOWERS:
        peer, _ = peers.recv_multipart()
        reached[peer] = 0
    unanswered: deque[tuple[bytes, int]] = deque()
    table: dict[bytes, bytes] = {}
    index = durable = asked = answered = 0
    while True:
        poller.poll()
        puts = []
        for client, frame in waiting(clients):
            number, key, value = msgpack.unpackb(frame)
            puts.append((key, value))
            unanswered.append((client, number))
            table[key] = value
        if puts:
            index += len(puts)
            frame = msgpack.packb((index, puts))
            for peer in reached:
                peers.send_multipart((peer, frame))
            file.write(frame)
        for peer, frame in waiting(peers):
            reached[peer] = max(reached[peer], msgpack.unpackb(frame))
        for (number,) in waiting(synced):
            durable = int(number)
        if asked == durable < index:
            asked = index
            wanted.put(index)
        agreed = sorted([durable, *reached.values()])[-2]
        answers: dict[bytes, list[int]] = {}
        while answered < agreed:
            client, number = unanswered.popleft()
            answers.setdefault(client, []).append(number)
            answered += 1
        for client, numbers in answers.items():
            clients.send_multipart((client, msgpack.packb(numbers)))


def _sync(context: zmq.Context[Any], file: File, wanted: SimpleQueue[int]) -> None:
    done = context.socket(zmq.PAIR)
    done.connect("inproc://synced")
    while True:
        index = wanted.get()
        file.sync()
        done.send(b"%d" % index)


def ask(client_port: int, outstanding: int, seconds: float, value_bytes: int) -> tuple[float, Histogram]:
    """Keep `outstanding` puts in flight; return the throughput and latencies after a warm-up."""
    context: zmq.Context[zmq.Socket[bytes]] = zmq.Context.instance()
    socket = context.socket(zmq.DEALER)
    socket.linger = 0
    socket.connect(f"tcp://127.0.0.1:{client_port}")
    value = bytes(value_bytes)
    begun_s: dict[int, float] = {}
    histogram = Histogram()
    last = 0
    begin_s = time.perf_counter() + seconds * WARM_UP_PART
    now_s = 0.0
    try:
        while now_s < begin_s + seconds:
            while len(begun_s) < outstanding:
                last += 1
                begun_s[last] = time.perf_counter()
                socket.send(msgpack.packb((last, b"key-%d" % last, value)))
            numbers = msgpack.unpackb(socket.recv())
            now_s = time.perf_counter()
            for number in numbers:
                took_s = now_s - begun_s.pop(number)
                if now_s > begin_s:
                    histogram.add(took_s)
    finally:
        socket.close()
    return histogram.total / seconds, histogram


@contextmanager
def processes(folder: Path, client_port: int, peer_port: int) -> Iterator[None]:
    """Run the leader and the followers until the context ends."""
    command = [sys.executable, "-m", "bench.floor"]
    where = [str(folder), str(client_port), str(peer_port)]
    running = [
        subprocess.Popen([*command, role, *where], start_new_session=True)  # so that Ctrl-C does not reach it
        for role in ("leader", *["follower"] * FOLLOWERS)
    ]
    try:
        yield
    finally:
        for process in running:
            process.kill()
            process.wait()


if __name__ == "__main__":
    gc.freeze()
    role, *settings = sys.argv[1:]
    if role == "leader":
        lead(Path(settings[0]), int(settings[1]), int(settings[2]))
    elif role == "follower":
        follow(Path(settings[0]), int(settings[2]))
    else:
        _, latencies = ask(int(settings[0]), int(settings[1]), float(settings[2]), int(settings[3]))
        print(json.dumps(latencies.buckets))
