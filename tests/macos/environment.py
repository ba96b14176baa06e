"""A virtual environment with the packages of this one, whose Python starts with `imitation.py`.

Unlike a variable or a pytest plugin, this reaches every child process that is started with `sys.executable`.
"""

import shutil
import site
import sys
import venv
from pathlib import Path

from tests.macos.names import linux_only


def create(folder):
    """Create the environment, and return its Python. On a Mac, or under the imitation, return the running one."""
    if sys.platform == "darwin":
        return Path(sys.executable)
    venv.create(folder, symlinks=True)
    (packages,) = folder.glob("lib/*/site-packages")
    shutil.copy(Path(__file__).with_name("imitation.py"), packages / "macos_imitation.py")
    lines = [f"import macos_imitation; macos_imitation.install({linux_only()!r})"]
    lines += [f"import site; site.addsitedir({path!r})" for path in site.getsitepackages()]
    lines.append(f"import sys; sys.prefix = sys.exec_prefix = {sys.prefix!r}")  # for `sysconfig` to find the packages
    (packages / "macos.pth").write_text("\n".join(lines), encoding="utf-8")
    return folder / "bin" / "python"
