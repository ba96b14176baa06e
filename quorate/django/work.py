"""The background work of a web process: its apps' schedules, and the workers of its tasks."""

from __future__ import annotations

from importlib import import_module
from importlib.util import find_spec
from typing import TYPE_CHECKING

import django
from django.conf import global_settings, settings
from django.core import checks
from django.utils.module_loading import autodiscover_modules

from .checks import TAG

if TYPE_CHECKING:
    from quorate.member.member import Member

_FRAMEWORK = "django.tasks" if django.VERSION >= (6,) else "django_tasks"
NO_FRAMEWORK = "before Django 6, tasks need the package django-tasks; run `pip install django-tasks`"


def register_checks() -> None:
    """Have the tasks framework check its back ends, even if no module has imported it yet."""
    if _uses_tasks():
        import_module(f"{_FRAMEWORK}.checks")
    else:
        checks.register(_check_framework, TAG)


def declare(member: Member) -> None:
    """Declare the work on a server's member, before it starts."""
    autodiscover_modules("schedules")
    if not _uses_tasks():
        return
    from .tasks.framework import task_backends
    from .tasks.runner import Runner, our_backends

    for alias, entry in settings.TASKS.items():
        if "WORKERS" in entry.get("OPTIONS", ()):
            task_backends[alias]  # raises if it cannot be imported, whereas `our_backends` would skip it
    for backend in our_backends():
        workers = backend._options.workers
        if workers is None:
            workers = 1 if member._lifecycle.settings.is_dev else 0
        if workers:
            for name in backend._queue_names:
                Runner(backend, name).declare(workers)


def has_framework() -> bool:
    """Whether `django.tasks` or its backport is installed."""
    return find_spec(_FRAMEWORK) is not None


def _check_framework(**_: object) -> list[checks.CheckMessage]:
    # Without the framework, TASKS may be a setting of the project's own, in any shape.
    if "quorate.django" in str(getattr(settings, "TASKS", "")) and not has_framework():
        return [checks.Error(NO_FRAMEWORK, obj="TASKS", id="quorate.E202")]
    return []


def _uses_tasks() -> bool:
    # Not `settings.is_overridden`, which is always false with Dynaconf.
    return getattr(settings, "TASKS", None) != getattr(global_settings, "TASKS", None) and has_framework()
