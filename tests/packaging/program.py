"""Uses each part of an installed Quorate, and fails if that imports one of its packages by a short name."""

import pkgutil
import socket
import sys
from importlib import import_module

import quorate
from quorate import LocalCluster, Lock, Member, Simulation
from quorate.layout import PACKAGES

with socket.create_server(("127.0.0.1", 0)) as unused:
    port = unused.getsockname()[1]

with Member(name="n1", peers={"n1": f"127.0.0.1:{port}"}, data_dir="data") as member, Lock(member, "lock"):
    member.put("key", "value")
with LocalCluster(3) as cluster:
    cluster.put("key", "value")
assert Simulation(1, nodes=3, seconds=1).run().violation is None

for module in pkgutil.walk_packages(quorate.__path__, "quorate."):
    if ".windows" in module.name:
        continue
    if not module.name.endswith(("__main__", "micro.manifest")):  # these run when they are imported
        import_module(module.name)
assert not sys.modules.keys() & PACKAGES
