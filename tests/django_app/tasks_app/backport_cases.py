"""Code that imports `django_tasks` on Django 6. `test_task_commits.py` runs these."""

import pickle
from datetime import timedelta

from asgiref.sync import async_to_sync
from django.db import transaction
from django.tasks import exceptions as native
from django.test import TestCase, override_settings
from django.utils import timezone
from django_tasks import default_task_backend, exceptions, signals, task
from shop import tasks
from shop.tests import receiving, status, work

BACKENDS = {
    "default": {"BACKEND": "quorate.django.Tasks"},
    "immediate": {"BACKEND": "django_tasks.backends.immediate.ImmediateBackend"},
    "native": {"BACKEND": "django.tasks.backends.immediate.ImmediateBackend"},
}


@task
def add(a, b):
    return a + b


with override_settings(TASKS=BACKENDS):

    @task(backend="immediate")
    def negate(number):
        return -number


class Tests(TestCase):
    def test_each_signal_is_sent_once(self):
        seen = []
        with (
            receiving(signals.task_enqueued, seen.append),
            receiving(signals.task_started, seen.append),
            receiving(signals.task_finished, seen.append),
        ):
            with transaction.atomic():
                id = add.enqueue(1, 2).id
            work()
        self.assertEqual(
            [(each.id, each.status) for each in seen], [(id, "READY"), (id, "RUNNING"), (id, "SUCCESSFUL")]
        )

    @override_settings(TASKS=BACKENDS)
    def test_signals_of_other_back_ends_are_left_alone(self):
        with receiving(signals.task_enqueued, self.fail):
            add.using(backend="native").enqueue(1, 2)

    def test_exceptions_belong_to_both_frameworks(self):
        other = tasks.echo.enqueue(1).id
        distant = add.using(run_after=timezone.now() + timedelta(days=366))
        for name, backport_name, call in [
            ("TaskResultDoesNotExist", "TaskResultDoesNotExist", lambda: add.get_result("expired")),
            ("TaskResultDoesNotExist", "TaskResultDoesNotExist", lambda: default_task_backend.get_result("expired")),
            ("TaskResultMismatch", "TaskResultMismatch", lambda: add.get_result(other)),
            ("TaskResultMismatch", "TaskResultMismatch", lambda: async_to_sync(add.aget_result)(other)),
            ("InvalidTask", "InvalidTaskError", lambda: add.using(queue_name="unknown")),
            ("InvalidTask", "InvalidTaskError", lambda: distant.enqueue(1, 2)),
            ("InvalidTaskBackend", "InvalidTaskBackendError", lambda: add.using(backend="unknown")),
        ]:
            with self.subTest(name), self.assertRaises(getattr(exceptions, backport_name)) as raised:
                call()
            self.assertIsInstance(pickle.loads(pickle.dumps(raised.exception)), getattr(native, name))

    @override_settings(TASKS=BACKENDS)
    def test_task_of_a_back_end_of_the_backport_can_use_ours(self):
        result = negate.using(backend="default").enqueue(1)
        work()
        self.assertEqual((status(result), result.return_value), ("SUCCESSFUL", -1))
