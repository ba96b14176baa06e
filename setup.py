"""Maps the folders of the repository to the packages that are installed. The project's metadata is in setup.cfg."""

import runpy
import shutil

from setuptools import find_packages, setup
from setuptools.command.build_py import build_py

PACKAGES = runpy.run_path("quorate/layout.py")["PACKAGES"]


class Build(build_py):
    """Starts afresh, since modules that an earlier build has left behind would be installed too."""

    def run(self) -> None:
        """Copy the packages."""
        shutil.rmtree(self.build_lib, ignore_errors=True)
        super().run()


def packages_in(folder: str) -> list[str]:
    """Return the package in a top-level folder, and its subpackages."""
    return find_packages(include=[folder, f"{folder}.*"])


setup(
    packages=packages_in("quorate") + [f"quorate.{name}" for folder in PACKAGES for name in packages_in(folder)],
    package_dir={"quorate": "quorate"} | {f"quorate.{folder}": folder for folder in PACKAGES},
    cmdclass={"build_py": Build},
)
