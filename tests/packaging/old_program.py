"""A program that knows only the top-level names of earlier releases, and loads pickles that name their modules."""

import pickle

import actors
import raft.quorum
from micro.values import encode
from storage.errors import DamagedStorage
from transport_sim import Simulation
from transport_zmq import Client

with actors.LocalCluster(3) as cluster:
    cluster.put("key", "value")

import quorate  # noqa: E402

assert (Client, DamagedStorage, Simulation) == (quorate.Client, quorate.DamagedStorage, quorate.Simulation)
assert raft.quorum is quorate.raft.quorum
assert encode is quorate.micro.values.encode
for module, name in [
    ("raft.config", "Config"),
    ("raft.errors", "NotLeader"),
    ("actors.kv", "KeyValue"),
    ("actors.client.stale_read", "StaleRead"),
    ("transport_zmq.sockets.address", "Address"),
    ("transport_sim.simulation", "Violation"),
]:
    assert pickle.loads(f"c{module}\n{name}\n.".encode()) is getattr(quorate, name)
