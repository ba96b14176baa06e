"""Tasks in database transactions. `test_task_commits.py` runs these in a project with two databases."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from datetime import timedelta
from unittest.mock import patch

from asgiref.sync import async_to_sync
from django.contrib.auth.models import User
from django.core.management import CommandError, call_command
from django.db import connection, transaction
from django.http import HttpResponse
from django.tasks import signals
from django.tasks.exceptions import InvalidTask, TaskResultDoesNotExist
from django.test import RequestFactory, TestCase, TransactionTestCase, override_settings
from django.urls import path
from django.utils import timezone
from shop import tasks
from shop.tests import NAME, configured, receiving, status, work

from quorate import Queue, QueueFull, Unavailable
from quorate.django import ErrorMiddleware, member
from quorate.django.tasks import transactions
from quorate.django.tasks.stored import RESULTS

BACKEND = {"BACKEND": "quorate.django.Tasks"}


def view(request, outcome):
    tasks.echo.enqueue(outcome)
    if outcome == "raises":
        raise KeyError
    return HttpResponse(queued())


urlpatterns = [path("<outcome>", view)]


def queued():
    return Queue(member, NAME).length()


def ran():
    work()
    return tasks.calls


def elsewhere(function, *arguments):
    """Call a function in a thread with database connections of its own, as another process has."""
    with ThreadPoolExecutor(1) as executor:
        return executor.submit(function, *arguments).result()


def evict_results():
    for item in member.scan(RESULTS):
        member.delete(item.key)


class InAnyTest:
    """What holds both with real commits and inside the atomic blocks of a `TestCase`."""

    databases = frozenset({"default", "other"})

    def setUp(self):
        tasks.calls.clear()

    def test_task_outside_atomic_is_put_at_once(self):
        tasks.echo.enqueue(1)
        self.assertEqual(queued(), 1)

    def test_tasks_are_put_in_order_when_the_outermost_block_ends(self):
        enqueued = []
        with receiving(signals.task_enqueued, enqueued.append), transaction.atomic():
            results = [tasks.echo.enqueue(1)]
            with transaction.atomic():
                results.append(tasks.echo.enqueue(2))
            with transaction.atomic(savepoint=False):
                results.append(async_to_sync(tasks.echo.aenqueue)(3))
            self.assertEqual((queued(), enqueued), (0, []))
        self.assertEqual([each.id for each in enqueued], [each.id for each in results])
        self.assertEqual(ran(), [1, 2, 3])

    def test_rollback_drops_only_its_own_tasks(self):
        with suppress(KeyError), transaction.atomic():
            with transaction.atomic():
                tasks.echo.enqueue("in a transaction that raises")
            raise KeyError
        with transaction.atomic():
            tasks.echo.enqueue("marked for rollback")
            transaction.set_rollback(True)
        with transaction.atomic():
            tasks.echo.enqueue("before")
            with suppress(KeyError), transaction.atomic():
                dropped = tasks.echo.enqueue("in a savepoint that raises")
                raise KeyError
            self.assertRaises(TaskResultDoesNotExist, dropped.refresh)
            tasks.echo.enqueue("after")
        self.assertRaises(TaskResultDoesNotExist, dropped.refresh)
        self.assertEqual(ran(), ["before", "after"])

    def test_id_works_from_the_enqueue_to_the_result(self):
        with transaction.atomic():
            result = tasks.echo.enqueue(1)
            self.assertEqual(status(result), "READY")
            self.assertRaises(TaskResultDoesNotExist, elsewhere, tasks.echo.get_result, result.id)
        self.assertEqual(elsewhere(tasks.echo.get_result, result.id).status, "READY")
        seen = []
        with receiving(signals.task_started, lambda started: seen.append((started.id, status(result)))):
            work()
        self.assertEqual(seen, [(result.id, "RUNNING")])
        self.assertEqual(elsewhere(tasks.echo.get_result, result.id).return_value, 1)
        self.assertRegex(result.id, r"^[0-9A-Za-z_-]{1,63}$")

    def test_task_waits_for_every_database(self):
        with transaction.atomic(using="other"):
            with transaction.atomic():
                result = tasks.echo.enqueue("both commit")
            self.assertEqual((queued(), status(result)), (0, "READY"))
            with suppress(KeyError), transaction.atomic():
                dropped = tasks.echo.enqueue("the inner one rolls back")
                raise KeyError
            self.assertRaises(TaskResultDoesNotExist, dropped.refresh)
        with suppress(KeyError), transaction.atomic(using="other"):
            with transaction.atomic():
                tasks.echo.enqueue("the outer one rolls back")
            raise KeyError
        self.assertEqual(ran(), ["both commit"])

    @override_settings(ROOT_URLCONF=__name__)
    def test_atomic_request_enqueues_at_its_end(self):
        with patch.dict(connection.settings_dict, ATOMIC_REQUESTS=True):
            self.assertEqual(self.client.get("/returns").text, "0")
            with self.assertLogs("django.request"):
                self.assertRaises(KeyError, self.client.get, "/raises")
        self.assertEqual(ran(), ["returns"])

    @override_settings(TASKS={"default": BACKEND, "at_once": BACKEND | {"OPTIONS": {"ON_COMMIT": False}}})
    def test_option_puts_at_once(self):
        with suppress(KeyError), transaction.atomic():
            tasks.echo.enqueue("waits")
            tasks.echo.using(backend="at_once").enqueue("at once")
            raise KeyError
        self.assertEqual(ran(), ["at once"])


class InTestCase(InAnyTest, TestCase):
    def test_captured_callbacks_are_only_the_tests_own(self):
        with self.captureOnCommitCallbacks(execute=True) as callbacks, transaction.atomic():
            tasks.echo.enqueue(1)
            transaction.on_commit(lambda: tasks.echo.enqueue(2))
        self.assertEqual((len(callbacks), ran()), (1, [1, 2]))

    def test_task_that_a_capture_has_put_is_not_put_again(self):
        with transaction.atomic():
            with self.captureOnCommitCallbacks(execute=True):
                tasks.echo.enqueue(1)
            self.assertEqual(ran(), [1])
        self.assertEqual(ran(), [1])

    def test_block_without_a_savepoint_does_not_hold_a_task_for_ever(self):
        with transaction.atomic(savepoint=False):
            tasks.echo.enqueue(1)
        self.assertEqual(ran(), [1])


class WithCommits(InAnyTest, TransactionTestCase):
    def test_rows_are_committed_before_the_put(self):
        seen = []
        with (
            receiving(signals.task_enqueued, lambda _: seen.append(elsewhere(User.objects.count))),
            transaction.atomic(savepoint=False),
        ):
            tasks.count_users.enqueue()
            User.objects.create(username="ada")
        self.assertEqual(seen, [1])

    def test_mistakes_raise_at_the_call(self):
        distant = tasks.echo.using(run_after=timezone.now() + timedelta(days=366))
        with transaction.atomic():
            self.assertRaises(InvalidTask, distant.enqueue, 1)
            self.assertRaises(TypeError, tasks.echo.enqueue, valeu=1)
        with configured(OPTIONS={"ON_COMMIT": "no"}):
            self.assertRaisesMessage(CommandError, "it must be True or False", call_command, "check")

    def test_arguments_are_those_of_the_call(self):
        value = [1]
        with transaction.atomic():
            tasks.echo.enqueue(value)
            value.append(2)
        self.assertEqual(ran(), [[1]])

    def test_callback_that_raises_loses_no_task(self):
        with self.assertRaises(ZeroDivisionError), transaction.atomic():
            transaction.on_commit(lambda: 1 / 0)
            tasks.echo.enqueue(1)
        self.assertEqual(ran(), [1])

    def test_receiver_that_rolls_back_and_raises_loses_no_callback(self):
        failing = receiving(signals.task_enqueued, transaction.atomic(lambda _: 1 / 0))
        with self.assertLogs("django.dispatch", "ERROR"), failing, transaction.atomic():
            tasks.echo.enqueue(1)
            transaction.on_commit(lambda: tasks.calls.append("callback"))
        self.assertEqual(ran(), ["callback", 1])

    @configured(QUEUES=["default", "mail"], OPTIONS={"LIMIT": 1})
    def test_failed_put_raises_is_logged_and_spares_the_rest(self):
        with self.assertLogs("quorate", "ERROR") as logs, self.assertRaises(QueueFull), transaction.atomic():
            User.objects.create(username="ada")
            tasks.echo.enqueue("fits")
            refused = tasks.echo.enqueue("a secret")
            tasks.echo.using(queue_name="mail").enqueue("later")
            transaction.on_commit(lambda: tasks.calls.append("callback"))
        (line,) = logs.output
        self.assertIn(f"shop.tasks.echo (id {refused.id})", line)
        self.assertNotIn("a secret", line)
        self.assertEqual((User.objects.count(), ran()), (1, ["callback", "fits", "later"]))
        self.assertRaises(TaskResultDoesNotExist, refused.refresh)

    @configured(OPTIONS={"LIMIT": 1})
    def test_failed_put_invites_no_retry_of_a_request_that_has_committed(self):
        tasks.echo.enqueue("fits")
        with self.assertLogs("quorate", "ERROR"), self.assertRaises(QueueFull) as caught, transaction.atomic():
            tasks.echo.enqueue("refused")
        response = ErrorMiddleware(print).process_exception(RequestFactory().post("/"), caught.exception)
        self.assertEqual(response.status_code, 424)

    def test_outage_does_not_cost_a_timeout_for_each_task(self):
        with (
            patch.object(Queue, "put", side_effect=Unavailable("no leader", 5, {})) as put,
            patch.object(transactions, "time") as clock,
            self.assertLogs("quorate", "ERROR") as logs,
            self.assertRaises(Unavailable),
            transaction.atomic(),
        ):
            clock.monotonic = lambda: 5.0 * put.call_count
            for number in range(10):
                tasks.echo.enqueue(number)
        self.assertEqual((put.call_count, len(logs.output)), (2, 10))

    def test_eviction_does_not_hide_a_waiting_task_or_its_later_result(self):
        with transaction.atomic():
            result = tasks.echo.enqueue(1)
        evict_results()
        self.assertEqual((status(result), queued()), ("READY", 1))
        work()
        self.assertEqual(status(result), "SUCCESSFUL")
        evict_results()
        self.assertRaises(TaskResultDoesNotExist, result.refresh)
        self.assertEqual(queued(), 0)

    def test_dead_letter_that_never_started_has_failed(self):
        with transaction.atomic():
            result = tasks.echo.enqueue(1)
        with suppress(OSError), Queue(member, NAME, bytes, attempts=1).take():
            raise OSError("no luck")
        self.assertEqual(status(result), "FAILED")

    def test_without_autocommit_a_task_waits_only_for_its_block(self):
        transaction.set_autocommit(False)
        self.addCleanup(transaction.set_autocommit, True)
        self.addCleanup(transaction.rollback)
        with transaction.atomic():
            tasks.echo.enqueue(1)
            self.assertEqual(queued(), 0)
        self.assertEqual(queued(), 1)
