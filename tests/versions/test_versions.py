"""The night's run of `make versions`."""

import subprocess
from pathlib import Path


def test_oldest_and_newest_versions_of_the_libraries_work():
    subprocess.run([Path(__file__).with_name("run")], check=True)
