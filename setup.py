"""Maps the folders of the repository to the packages that are installed. The project's metadata is in setup.cfg."""

import runpy
import shutil
from pathlib import Path

from setuptools import find_packages, setup
from setuptools.command.build_py import build_py

PACKAGES = runpy.run_path("quorate/layout.py")["PACKAGES"]
OLD_NAMES = runpy.run_path("quorate/old_names.py")


class Build(build_py):
    """Adds stubs, from which type checkers learn the old import paths that `quorate.compat` provides at run time."""

    def run(self) -> None:
        """Copy the packages, and write the stubs beside them."""
        target = Path(self.build_lib)
        # An earlier build may have left packages here, which would be installed too.
        for name in ("quorate", "storage", *PACKAGES):
            shutil.rmtree(target / name, ignore_errors=True)
            shutil.rmtree(target / f"{name}-stubs", ignore_errors=True)
        super().run()
        if not self.editable_mode:
            write_stubs(target)


def write_stubs(target: Path) -> None:
    """Write a stub for each old import path. Those of a short name form a stub-only package (PEP 561)."""
    homes = {**short_names(), **OLD_NAMES["moved_modules"]()}
    parents = {old.rpartition(".")[0] for old in homes}
    for old, new in homes.items():
        top, *inner = old.split(".")
        root = target / (top if top == "quorate" else f"{top}-stubs")
        path = root.joinpath(*inner, "__init__") if old in parents else root.joinpath(*inner)
        path.parent.mkdir(parents=True, exist_ok=True)
        path.with_suffix(".pyi").write_text(stub_of(old, new), encoding="utf-8")
        if not inner:
            # For other modules, type checkers go on to look for a user's own package with this name.
            (root / "py.typed").write_text("partial\n", encoding="utf-8")


def stub_of(old: str, new: str) -> str:
    """Return the stub of an old module, whose successor is `new`."""
    text = f"from {new} import *\n"
    if old in OLD_NAMES["EXPORTED"]:
        text += "from quorate import *\n"
    for before, after in OLD_NAMES["RENAMED"].items():
        old_module, old_name = before.split(":")
        new_module, new_name = after.split(":")
        if old_module == old:
            text += f"from {new_module} import {new_name} as _{old_name}\n"
            text += f"{old_name} = _{old_name}\n"
    return text


def short_names() -> dict[str, str]:
    """Return the installed name of each module in `PACKAGES`, by its short name."""
    files = [file for package in PACKAGES for file in Path(package).rglob("*.py")]
    names = [".".join(file.with_suffix("").parts).removesuffix(".__init__") for file in files]
    return {name: f"quorate.{name}" for name in names}


def packages_in(folder: str) -> list[str]:
    """Return the package in a top-level folder, and its subpackages."""
    return find_packages(include=[folder, f"{folder}.*"])


setup(
    packages=packages_in("quorate") + [f"quorate.{name}" for folder in PACKAGES for name in packages_in(folder)],
    py_modules=[file.stem for file in Path("aliases").glob("*.py")],
    package_dir={"": "aliases", "quorate": "quorate"} | {f"quorate.{folder}": folder for folder in PACKAGES},
    cmdclass={"build_py": Build},
)
