"""Freezegun and time-machine in a project's own tests. The cases are in `clock_app/cases.py`."""

import shutil
from pathlib import Path

import pytest

from tests.django_app.shop import add_shop

pytestmark = pytest.mark.contract("J2")

SETTINGS = """
    CACHES = {
        "default": {"BACKEND": "quorate.django.Cache"},
        "local": {"BACKEND": "quorate.django.Cache", "OPTIONS": {"LOCAL_READS": True}},
        "memory": {"BACKEND": "django.core.cache.backends.locmem.LocMemCache"},
    }
    TASKS = {"default": {"BACKEND": "quorate.django.Tasks"}}
"""


@pytest.mark.parametrize(
    "cases", ["freezegun and (exactly or run_after)", pytest.param("", marks=pytest.mark.extended, id="all")]
)
def test_expiry_and_run_after_follow_the_clock_of_a_test(project, cases):
    add_shop(project)
    project.configure(SETTINGS)
    shutil.copytree(Path(__file__).with_name("clock_app"), project.folder / "shop", dirs_exist_ok=True)

    assert " passed" in project.python("-m", "pytest", "shop/cases.py", "-k", cases)
