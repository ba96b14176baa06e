"""Django's tests of its two task back ends, with ours in the place of both.

The dummy one is ours without a worker. The immediate one is ours without `ON_COMMIT`, and with a worker that runs after
each `enqueue`.
"""

import logging
import os
import sys
from importlib import import_module

import django
from django.core.management import call_command

from quorate.django import Tasks
from quorate.django.management.commands import quorate_worker


class Unserved(Tasks):
    """Adds the two attributes with which the tests inspect the dummy back end."""

    def __init__(self, alias, params):
        super().__init__(alias, params)
        self._ids = []

    def enqueue(self, task, args, kwargs):
        result = super().enqueue(task, args, kwargs)
        self._ids.append(result.id)
        return result

    @property
    def results(self):
        return [self.get_result(id) for id in self._ids]

    def clear(self):
        self._ids.clear()  # each test has an empty store anyway


class Served(Tasks):
    def __init__(self, alias, params):
        super().__init__(alias, params)
        self._options = self._options._replace(on_commit=False)  # the tests expect `OPTIONS` to be empty

    def enqueue(self, task, args, kwargs):
        result = super().enqueue(task, args, kwargs)
        call_command(quorate_worker.Command(), "--burst", backend=self.alias)  # one test hides all apps
        result.refresh()
        return result


def use_backport():
    """Give `django_tasks` the names that Django 6's tests use. Its own source distribution has no tests."""
    for name in ("", ".base", ".exceptions", ".backends", ".backends.base", ".backends.dummy", ".backends.immediate"):
        sys.modules[f"django.tasks{name}"] = import_module(f"django_tasks{name}")
    backport = sys.modules["django_tasks"]
    backport.Task = backport.base.Task
    backport.exceptions.InvalidTask = backport.exceptions.InvalidTaskError
    backport.exceptions.InvalidTaskBackend = backport.exceptions.InvalidTaskBackendError
    backport.signals.logger = logging.getLogger("django.tasks")
    sys.path.append(os.environ["DJANGO_6_TESTS"])


if django.VERSION < (6,):
    use_backport()
import_module("django.tasks.backends.dummy").DummyBackend = Unserved
import_module("django.tasks.backends.immediate").ImmediateBackend = Served

for module in ("test_tasks", "test_dummy_backend", "test_immediate_backend", "test_custom_backend"):
    for name, value in vars(import_module(f"tasks.{module}")).items():
        if name.endswith("TestCase") and value.__module__.startswith("tasks."):
            globals()[name] = value
del value  # or pytest would collect the last class twice
