"""The previous release: its chart, and its code in our image."""

from compileall import compile_dir

from tests.upgrade.programs import PREVIOUS, released

TAG = "previous"
PACKAGES = ("actors", "micro", "quorate", "raft", "transport_sim", "transport_zmq")


def install(cluster):
    """Give the nodes the release's code, on today's base image and dependencies. Return the path of its chart."""
    folder = released(PREVIOUS).folder
    [packages] = folder.glob("environment/lib/*/site-packages")
    for name in PACKAGES:
        compile_dir(packages / name, quiet=1)  # or each pod would compile them again
    cluster.add_image(TAG, [packages / name for name in PACKAGES])
    return folder / "sources" / "ops" / "helm" / "quorate"
