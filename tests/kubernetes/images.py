"""Images without a registry."""

import hashlib
import io
import json
import subprocess
import tarfile

from tests.faults.lan import run
from tests.kubernetes.programs import program
from tests.support.waiting import until

BUSYBOX = "localhost/busybox:1"  # of the pods' own infrastructure, too
APPLETS = ("hostname", "httpd", "sh", "sleep", "wget")
SOCKET = "/run/images.sock"
SETTINGS = """\
version = 2
root = "{folder}"
state = "/run/images"
disabled_plugins = ["io.containerd.grpc.v1.cri"]
[grpc]
address = "{socket}"
[plugins."io.containerd.internal.v1.opt"]
path = "/run/images/opt"
"""


def unpack(inside, archives):
    """Unpack images, as `podman save` writes them, into a folder that a containerd can start with."""
    folder = inside.data / "images"
    settings = inside.write("images.toml", SETTINGS.format(folder=folder, socket=SOCKET))
    with open(inside.folder / "images.log", "wb") as log:
        containerd = subprocess.Popen([program("containerd"), "--config", settings], stdout=log, stderr=log)
    client = (program("ctr"), f"--address={SOCKET}", "--namespace=k8s.io")
    until(lambda: subprocess.run([*client, "version"], capture_output=True).returncode == 0, "can images be unpacked")
    for archive in archives:
        run(*client, "images", "import", archive)
    containerd.terminate()
    containerd.wait()
    return folder


def share(folder, target):
    """Give another containerd what was unpacked. It never changes the files of images, but its databases."""
    run("cp", "--archive", "--link", folder, target)
    for database in target.glob("*/*.db"):
        content = database.read_bytes()
        database.unlink()
        database.write_bytes(content)


def write_busybox(archive, program):
    """Write an image that consists of one static program with many names."""
    layer = io.BytesIO()
    with tarfile.open(fileobj=layer, mode="w") as files:
        files.add(program, "bin/busybox")
        for applet in APPLETS:
            link = tarfile.TarInfo(f"bin/{applet}")
            link.type, link.linkname = tarfile.SYMTYPE, "busybox"
            files.addfile(link)
    layer = layer.getvalue()
    config = {
        "architecture": "amd64",
        "os": "linux",
        "config": {"Entrypoint": ["/bin/sleep", "infinity"], "Env": ["PATH=/bin"]},
        "rootfs": {"type": "layers", "diff_ids": [f"sha256:{hashlib.sha256(layer).hexdigest()}"]},
    }
    manifest = [{"Config": "config.json", "RepoTags": [BUSYBOX], "Layers": ["layer.tar"]}]
    with tarfile.open(archive, "w") as files:
        for name, content in (
            ("layer.tar", layer),
            ("config.json", json.dumps(config).encode()),
            ("manifest.json", json.dumps(manifest).encode()),
        ):
            file = tarfile.TarInfo(name)
            file.size = len(content)
            files.addfile(file, io.BytesIO(content))
