"""The previous release: its chart, and its code in our image."""

from compileall import compile_dir

from tests.upgrade.releases import PREVIOUS, released

TAG = "previous"


def install(cluster):
    """Give the nodes the release's code, on today's base image and dependencies. Return the path of its chart."""
    folder = released(PREVIOUS).folder
    [package] = folder.glob("environment/lib/*/site-packages/quorate")
    compile_dir(package, quiet=1)  # or each pod would compile it again
    cluster.add_image(TAG, [package])
    return folder / "sources" / "ops" / "helm" / "quorate"
