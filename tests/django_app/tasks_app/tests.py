"""The tests of the app `shop`, which `test_tasks.py` runs with `manage.py test`."""

import sys
import time
from contextlib import contextmanager, suppress
from datetime import timedelta
from unittest.mock import patch

from django.contrib.auth.models import User
from django.core.management import CommandError, call_command
from django.db import transaction
from django.tasks import default_task_backend, signals, task
from django.tasks.exceptions import InvalidTask, TaskResultDoesNotExist
from django.test import TestCase, override_settings
from django.utils import timezone
from shop import tasks

from quorate import JobLost, OutcomeUnknown, Queue, QueueFull, StoreFull, Unavailable
from quorate.client.store.transactions import Transaction
from quorate.django import member
from quorate.django.tasks.record import MAX_JSON_BYTES
from quorate.django.tasks.runner import Runner
from quorate.queues import stored
from tests.support.stolen_jobs import crash, expire_claims, steal
from tests.support.waiting import until

NAME = "tasks.default.default"
# Jobs outlive releases, so this spelling must stay readable. A later release may add fields.
STORED = (
    b'{"path":"%s","args":[1],"kwargs":{},"queue_name":"default","priority":0,"run_after":null,'
    b'"nonce":"abcdefghijkl","enqueued_at":"2027-01-01T00:00:00+00:00","added_later":true}'
)


def configured(**params):
    return override_settings(TASKS={"default": {"BACKEND": "quorate.django.Tasks", **params}})


def work(*arguments):
    call_command("quorate_worker", "--burst", *arguments)


def status(result):
    result.refresh()
    return result.status


def work_until_finished(result):
    until(lambda: work() or status(result) != "READY", "for the task to run", 60)


@contextmanager
def receiving(signal, function):
    def receiver(task_result, **_):
        function(task_result)

    signal.connect(receiver)
    try:
        yield
    finally:
        signal.disconnect(receiver)


class Tests(TestCase):
    def setUp(self):
        tasks.calls.clear()

    def test_burst_sees_the_transaction_of_its_test(self):
        with self.captureOnCommitCallbacks(execute=True):
            transaction.on_commit(tasks.count_users.enqueue)
            User.objects.create(username="ada")
        finished = []
        with receiving(signals.task_finished, finished.append):
            work()
        self.assertEqual([each.return_value for each in finished], [1])

    def test_tasks_run_by_priority_and_not_before_run_after(self):
        now = timezone.now()
        tasks.echo.using(run_after=now + timedelta(days=1), priority=100).enqueue("tomorrow")
        tasks.echo.using(priority=-1).enqueue("low")
        tasks.echo.using(run_after=now - timedelta(days=1)).enqueue("overdue")
        tasks.echo.using(priority=5.0).enqueue("high")
        work()
        self.assertEqual(tasks.calls, ["high", "overdue", "low"])

        soon = tasks.echo.using(run_after=timezone.now() + timedelta(seconds=0.3)).enqueue("soon")
        work_until_finished(soon)
        self.assertGreaterEqual(soon.started_at, soon.task.run_after)

    def test_queues_are_separate_and_may_have_any_name(self):
        names = ["default", "nightly reports/für Zürich, 1", "nightly reports/für Zürich, 2"]
        with configured(QUEUES=names):
            results = [tasks.echo.using(queue_name=name).enqueue(1) for name in names]
            work(names[1])
        self.assertEqual([status(each) for each in results], ["READY", "SUCCESSFUL", "READY"])
        self.assertEqual(tasks.echo.get_result(results[2].id).task.queue_name, names[2])
        self.assertRegex(results[1].id, r"^[0-9A-Za-z_-]{1,63}$")

    @configured(QUEUES=[])
    def test_workers_find_tasks_if_any_queue_name_is_allowed(self):
        result = tasks.echo.using(queue_name="unlisted").enqueue(1)
        work()
        self.assertEqual(status(result), "SUCCESSFUL")

    @configured(OPTIONS={"RESULT_TTL": 1})
    def test_only_finished_tasks_expire(self):
        pending = tasks.echo.using(run_after=timezone.now() + timedelta(days=1)).enqueue(1)
        finished = tasks.echo.enqueue(2)
        work()
        with self.assertRaises(TaskResultDoesNotExist):
            until(finished.refresh, "for the result to expire", 60)
        self.assertEqual(status(pending), "READY")

    def test_id_cannot_be_derived_from_that_of_the_job(self):
        id = tasks.echo.enqueue(1).id
        self.assertRaises(TaskResultDoesNotExist, tasks.echo.get_result, f"{id[:28]}{'a' * 12}default")

    def test_results_are_evicted_but_pending_tasks_are_not(self):
        member.cluster.set_quota(2**20)
        pending = tasks.echo.using(run_after=timezone.now() + timedelta(days=1)).enqueue(1)
        results = []
        for _ in range(12):
            results.append(tasks.repeat.enqueue("x", 150_000))
            work()
        self.assertRaises(TaskResultDoesNotExist, results[0].refresh)
        self.assertEqual((status(results[-1]), status(pending)), ("SUCCESSFUL", "READY"))

    def test_workers_drain_a_full_store(self):
        results = [tasks.echo.enqueue("x" * 50_000) for _ in range(2)]
        member.put("ballast", bytes(2**20))
        member.cluster.set_quota(2**20)
        self.assertRaises(StoreFull, tasks.echo.enqueue, 1)
        work()
        self.assertEqual(status(results[-1]), "SUCCESSFUL")

    def test_largest_task_fits_and_a_larger_result_fails_it(self):
        largest = "\ud800" + "x" * (MAX_JSON_BYTES - 20)
        results = [tasks.echo.enqueue(largest), tasks.repeat.enqueue(largest, 2), tasks.fail.enqueue("\0", 2**21)]
        with self.assertLogs("django.tasks", "ERROR"):
            work()
        self.assertEqual([status(each) for each in results], ["SUCCESSFUL", "FAILED", "FAILED"])
        self.assertTrue(results[0].return_value == largest)
        self.assertIn("store the data elsewhere", results[1].errors[0].traceback)

    @configured(OPTIONS={"LIMIT": 1})
    def test_enqueue_refuses_what_could_not_run(self):
        distant = tasks.echo.using(run_after=timezone.now() + timedelta(days=366))
        self.assertRaisesMessage(InvalidTask, "at most 365 days", distant.enqueue, 1)
        self.assertRaisesMessage(InvalidTask, "define it with @task", task(tasks.undecorated).enqueue, 1)
        self.assertRaisesMessage(TypeError, "do not fit shop.tasks.echo", tasks.echo.enqueue, valeu=1)
        self.assertRaisesMessage(ValueError, "store the data elsewhere", tasks.echo.enqueue, "x" * MAX_JSON_BYTES)
        tasks.echo.enqueue(1)
        self.assertRaises(QueueFull, tasks.echo.enqueue, 1)

    def test_job_can_only_name_a_task(self):
        for path in (b"shop.tasks.undecorated", b"this.s", b"django.__main__.management", b"shop.tasks.echo"):
            id = Queue(member, NAME, bytes).put(STORED % path)
        with self.assertLogs("quorate", "ERROR"):
            work()
        self.assertEqual(tasks.calls, [1])
        self.assertEqual(tasks.echo.get_result(f"{id}abcdefghijkldefault").return_value, 1)
        self.assertFalse({"this", "django.__main__"} & set(sys.modules))

    def test_older_release_leaves_a_new_task_or_signature_to_the_next(self):
        results = [tasks.echo.enqueue(1), tasks.fail.enqueue("x", 1)]
        with patch.dict(vars(tasks), fail=tasks.count_users), self.assertLogs("quorate", "ERROR"):
            del tasks.echo
            work()
            self.assertEqual([status(each) for each in results], ["READY", "READY"])
            self.assertEqual(default_task_backend.get_result(results[0].id).task.module_path, "shop.tasks.echo")
        with self.assertLogs("django.tasks", "ERROR"):
            for result in results:
                work_until_finished(result)
        self.assertEqual((results[0].return_value, results[0].attempts), (1, 1))
        self.assertIs(results[1].errors[0].exception_class, ValueError)

    def test_dead_letter_has_failed_until_it_is_requeued(self):
        result = tasks.echo.enqueue(1)
        with suppress(OSError), Queue(member, NAME, bytes, attempts=1).take():
            raise OSError("no luck")
        self.assertEqual(status(result), "FAILED")
        self.assertIn("no luck", result.errors[0].traceback)

        Queue(member, NAME).requeue()
        work()
        self.assertEqual((status(result), result.errors), ("SUCCESSFUL", []))

    def test_failed_task_is_a_dead_letter_and_runs_again_when_requeued(self):
        result = tasks.fail_at_first.enqueue()
        with self.assertLogs("django.tasks", "ERROR"):
            work()
        (letter,) = Queue(member, NAME).dead_letters()
        self.assertEqual(letter.error, "shop.tasks.fail_at_first raised ValueError: card declined")
        self.assertEqual((status(result), result.errors[0].exception_class), ("FAILED", ValueError))

        Queue(member, NAME).requeue()
        self.assertEqual(status(result), "READY")
        steal(member, NAME)  # by a worker that dies before it begins
        expire_claims(member)
        work()
        self.assertEqual((status(result), result.errors, Queue(member, NAME).dead_letters()), ("SUCCESSFUL", [], []))

    def test_task_that_cannot_start_or_always_crashes_sends_task_finished(self):
        results = [tasks.echo.enqueue(1)]
        for _ in range(15):
            crash(member, NAME)
        results.append(tasks.repeat.enqueue("x", 1))
        finished = []

        def have_all_finished():
            work()
            expire_claims(member)  # and so the pause before each retry
            return len(finished) == 2

        with (
            patch.dict(vars(tasks)),
            receiving(signals.task_finished, finished.append),
            self.assertLogs("django.tasks"),
        ):
            del tasks.repeat
            until(have_all_finished, "for the tasks to fail", 60)
        self.assertEqual([(each.id, each.status) for each in finished], [(each.id, "FAILED") for each in results])
        crashed, missing = Queue(member, NAME).dead_letters()
        self.assertIn("shop.tasks.echo was given up: RuntimeError: none of its 13 attempts", crashed.error)
        self.assertIn("cannot be imported", missing.error)
        self.assertEqual(tasks.calls, [])

    @configured(OPTIONS={"LIMIT": 6})
    def test_failed_tasks_never_fill_their_queue(self):
        tasks.echo.enqueue("has never run")
        with suppress(OSError), Queue(member, NAME, bytes, attempts=1).take():
            raise OSError("no luck")
        with self.assertLogs("django.tasks", "ERROR"):
            for number in range(8):
                tasks.fail.enqueue(str(number), 1)
                work()
        errors = [letter.error.rpartition(": ")[2] for letter in Queue(member, NAME).dead_letters()]
        self.assertEqual(errors, ["no luck", "6", "7"])

    def test_failed_tasks_never_fill_the_store(self):
        member.cluster.set_quota(2**20)
        with self.assertLogs("django.tasks", "ERROR"):
            for _ in range(8):
                tasks.fail.enqueue("x" * 200_000, 0)
                work()
        self.assertEqual(len(Queue(member, NAME).dead_letters()), 2)

    def test_small_failed_tasks_stay_in_a_store_that_other_keys_fill(self):
        member.cluster.set_quota(2**20)
        member.put("ballast", bytes(700_000))
        with self.assertLogs("django.tasks", "ERROR"):
            for _ in range(3):
                tasks.fail.enqueue("x", 1)
            work()
        self.assertEqual(len(Queue(member, NAME).dead_letters()), 3)

    @configured(OPTIONS={"LIMIT": 1})
    def test_failed_task_does_not_take_the_only_place_in_its_queue(self):
        failed = tasks.fail.enqueue("x", 1)
        with self.assertLogs("django.tasks", "ERROR"):
            work()
        self.assertEqual((status(failed), status(tasks.echo.enqueue(1))), ("FAILED", "READY"))

    def test_result_counts_after_the_lease_if_nobody_has_taken_the_job(self):
        result = tasks.echo.enqueue(1)
        with receiving(signals.task_started, lambda _: expire_claims(member)):
            work()
        self.assertEqual((status(result), tasks.calls, Queue(member, NAME).length()), ("SUCCESSFUL", [1], 0))

    def test_stale_worker_cannot_store_a_result(self):
        result = tasks.echo.enqueue(1)
        runner = Runner(default_task_backend, "default")
        losing_job = receiving(signals.task_started, lambda _: steal(member, NAME))
        with losing_job, self.assertRaises(JobLost), runner.tasks.queue.take() as job:
            runner.run(job)
        self.assertEqual(status(result), "RUNNING")

        expire_claims(member)
        self.assertEqual(status(result), "READY")
        work()
        self.assertEqual((status(result), result.attempts), ("SUCCESSFUL", 2))

    def test_task_that_has_succeeded_does_not_run_again(self):
        tasks.echo.enqueue(1)
        with receiving(signals.task_finished, lambda _: steal(member, NAME)), self.assertLogs("quorate", "ERROR"):
            work()
        expire_claims(member)
        work()
        self.assertEqual((tasks.calls, Queue(member, NAME).length()), ([1], 0))

    def test_result_outlasts_a_brief_outage(self):
        result = tasks.echo.enqueue(1)
        errors = [OutcomeUnknown("no answer"), Unavailable("no leader", 5, {})]
        commit = Transaction.commit

        def fail_after_task(change):
            if tasks.calls and errors:
                raise errors.pop()
            return commit(change)

        with patch.object(Transaction, "commit", fail_after_task):
            work()
        self.assertEqual((status(result), tasks.calls, errors), ("SUCCESSFUL", [1], []))

    @configured(QUEUES=["default", "forgotten"])
    def test_enqueue_warns_once_if_nobody_works(self):
        with patch.object(stored, "wall_ms", lambda: int(1000 * (time.time() - 61))):
            Queue(member, "tasks.default.forgotten", bytes).put(STORED % b"shop.tasks.echo")
        with patch("quorate.django.tasks.stored.logger") as logger:
            for name in ("default", "forgotten", "forgotten"):
                tasks.echo.using(queue_name=name).enqueue(1)
        self.assertEqual([call.args[1] for call in logger.warning.call_args_list], ["tasks.default.forgotten"])

    def test_mistakes_are_explained(self):
        for params, remedy in [
            ({"OPTIONS": {"WORKER": 1}}, "the options are WORKERS,"),
            ({"OPTIONS": {"WORKERS": "4"}}, "a whole number of threads"),
            ({"OPTIONS": None}, "must be a dictionary"),
            ({"WORKERS": 4}, "move it into"),
            ({"QUEUES": "mail"}, "a list of names"),
        ]:
            with configured(**params):
                self.assertRaisesMessage(CommandError, remedy, call_command, "check")
                self.assertRaisesMessage(CommandError, remedy, work)
        self.assertRaisesMessage(CommandError, "choose from: default", work, "defualt")
        self.assertRaisesMessage(CommandError, "set TASKS['other']", work, "--backend=other")
