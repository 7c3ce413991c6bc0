"""Enqueueing, and the results of tasks that no worker runs."""

import copy
import sys
import uuid
from contextlib import suppress
from datetime import datetime, timedelta
from io import StringIO
from unittest import TestCase, skipIf

import django
from asgiref.sync import async_to_sync
from django.core.management import CommandError, call_command
from django.db import transaction
from django.test import override_settings
from django.utils import timezone
from store import tasks
from store.interface import InvalidTask, TaskResultDoesNotExist, TaskResultMismatch, default_task_backend, task
from store.jobs import app

import rota
from rota.contrib.django import job_options, project_app
from rota.contrib.django.models import Job
from rota.model.stored_options import OPTIONS
from rota.testing import in_memory


def fail():
    """Becomes a task in a test."""
    raise ValueError


def hinted(context: TaskContext, numbers: Sequence[int]) -> int:  # noqa: F821 - as if only for type checkers
    """Becomes a task in a test."""
    return sum(numbers)


class Enqueueing(TestCase):
    """What an enqueue stores and refuses."""

    def test_the_backend_supports_everything(self):
        for flag in ("defer", "async_task", "get_result", "priority"):
            self.assertIs(getattr(default_task_backend, f"supports_{flag}"), True)

    def test_a_task_is_rolled_back_with_its_transaction(self):
        for enqueue in (tasks.add.enqueue, async_to_sync(tasks.add.aenqueue)):
            with suppress(KeyError), transaction.atomic():
                result = enqueue(1)
                self.assertEqual(tasks.add.get_result(result.id).status, "READY")
                raise KeyError
            self.assertRaises(TaskResultDoesNotExist, result.refresh)

    def test_using_takes_every_option_of_an_enqueue(self):
        first = tasks.add.enqueue(1)
        options = {
            "priority": 3,
            "tenant": "acme",
            "dedupe": rota.open_key("k"),
            "delay_s": 60,
            "run_after": None,
            "max_tries": 4,
            "timeout_s": 9,
            "parent": first.id,
            "after": first.id,
            "if_failed": "run",
            "queue": "big",
            "metadata": {"by": 1},
            "expires": 5,
            "order_key": "a",
            "key_limit": rota.KeyLimit("b", concurrency=2),
        }
        self.assertEqual(options.keys(), {option.name for option in OPTIONS})
        add = tasks.add.using(run_after=timezone.now()).using(**options).using(after=[first], parent=first)
        self.assertEqual(copy.deepcopy(add).new(1), app.new("store.tasks.add", {"args": [1]}, **options))
        self.assertIsNone(add.using(run_after=timezone.now()).new(1).delay_s)
        result, duplicate = async_to_sync(add.aenqueue)(1), add.enqueue(2)
        self.assertEqual((duplicate.id, duplicate.args), (result.id, [1]))
        self.assertEqual(Job.objects.get(pk=result.id).order_key, "a")
        self.assertIsNone(Job.objects.get(pk=tasks.add.enqueue(1).id).order_key)
        self.assertRaisesRegex(rota.EnqueueError, "Did you mean order_key", add.using, orderkey="a")

    def test_a_duplicate_does_not_get_the_return_value_of_another_task(self):
        add, other = (one.using(dedupe=rota.open_key("k")) for one in (tasks.add, task(takes_context=True)(hinted)))
        with in_memory(app) as queue:
            _, same, dropped = add.enqueue(1, 2), add.using(queue_name="Mail.Out").enqueue(1, 2), other.enqueue([5])
            queue.sync.drain(reraise=True)
            same.refresh()
            dropped.refresh()
            self.assertEqual(same.return_value, default_task_backend.get_result(dropped.id).return_value)
        self.assertTrue(dropped.is_finished)
        for result in (dropped, copy.copy(dropped)):
            self.assertRaisesRegex(rota.EnqueueError, "hinted was dropped", getattr, result, "return_value")

    def test_annotations_need_not_be_resolvable(self):
        add = task(takes_context=True)(hinted)
        self.assertRaisesRegex(TypeError, "missing a required argument", add.enqueue)
        job = add.new([1, 2])
        with in_memory(app) as queue:
            app.sync.enqueue(job)
            self.assertEqual([run.result for run in queue.sync.drain(reraise=True)], [3])

    def test_a_task_runs_on_a_stored_schedule(self):
        self.assertRaises(TypeError, tasks.add.new, unknown=1)
        with in_memory(app) as queue:
            stored = app.sync.schedules.set("sum", tasks.add.using(priority=3).new(1, b=2), every_s=60)
            self.assertEqual((stored.priority, [run.result for run in queue.sync.drain(for_s=60)]), (3, [[3]]))

    def test_a_result_has_the_task_as_it_was_enqueued(self):
        changed = tasks.add.using(priority=-5, queue_name="Mail.Out", run_after=timezone.now() + timedelta(days=1))
        result = tasks.add.get_result(changed.enqueue((1, b"x"), b={"c": None}).id)
        self.assertEqual((result.task, result.args, result.kwargs), (changed, [[1, "x"]], {"b": {"c": None}}))
        self.assertEqual((result.attempts, result.started_at, result.finished_at), (0, None, None))
        job = Job.objects.get(pk=result.id)
        self.assertEqual((job.kind, job.priority, job.run_after), ("store.tasks.add@Mail.Out", -5, changed.run_after))

    @override_settings(USE_TZ=False, TIME_ZONE="Asia/Tokyo")
    def test_times_are_naive_without_use_tz(self):
        at = datetime.fromisoformat("2100-01-01 09:00")
        result = tasks.add.get_result(tasks.add.using(run_after=at).enqueue(1).id)
        self.assertEqual((result.task.run_after, Job.objects.get(pk=result.id).run_after), (at, at))
        self.assertLess(abs(result.enqueued_at - timezone.now()), timedelta(hours=1))
        self.assertEqual(result.task.get_result(result.id).enqueued_at, result.enqueued_at)

    def test_a_queue_must_be_listed(self):
        self.assertRaises(InvalidTask, tasks.add.using, queue_name="other")

    def test_the_model_finds_a_task_on_all_queues_and_an_argument_in_either_place(self):
        mailed = tasks.add.using(queue_name="Mail.Out")
        calls = [tasks.add.enqueue(1, 2), tasks.add.enqueue(a=1), mailed.enqueue(1, b={"c": "x"}), mailed.enqueue(2)]
        jobs = Job.objects.filter(pk__in=[call.id for call in calls])
        for condition, expected in (
            ({"task": "store.tasks.add"}, 4),
            ({"task__in": [tasks.add]}, 4),
            ({"task": "store.tasks.add@Mail.Out"}, 2),
            ({"kind": "store.tasks.add"}, 2),
            ({"queue": "Mail.Out"}, 2),
            ({"queue__in": ["mail-out", "default"]}, 4),
            ({"task": tasks.add, "payload__kwargs__a": 1}, 3),
            ({"payload__args__0": 1}, 3),
            ({"payload__args__0__in": [1, 2]}, 4),
            ({"payload__kwargs__a__gt": 1}, 1),
            ({"payload__args__1__c__startswith": "x"}, 1),
            ({"payload__kwargs__a__isnull": False}, 1),
        ):
            self.assertEqual(jobs.filter(**condition).count(), expected, condition)
        self.assertEqual(jobs.exclude(task=tasks.add).count(), 0)
        self.assertEqual(jobs.filter(pk__in=jobs.exclude(payload__kwargs__a=1)).count(), 1)

    def test_an_empty_list_allows_any_queue(self):
        known = tasks.add.using(backend="patient", queue_name="Mail.Out").enqueue(1)
        self.assertEqual(Job.objects.get(pk=known.id).kind, "patient:store.tasks.add@Mail.Out")
        unknown = tasks.add.using(backend="patient", queue_name="other")
        with self.assertWarnsRegex(UserWarning, "runs in the default queue"):
            result = unknown.enqueue(1)
        self.assertEqual(Job.objects.get(pk=result.id).kind, "patient:store.tasks.add")
        self.assertEqual(unknown.get_result(result.id).task.queue_name, "other")

    def test_wrong_arguments_are_refused(self):
        with self.assertRaisesRegex(TypeError, r"store.tasks.add\(a, b=0\): missing a required argument: 'a'"):
            tasks.add.enqueue()
        with self.assertRaisesRegex(TypeError, "store.tasks.add must be JSON values.*datetime"):
            tasks.add.enqueue(timezone.now())

    def test_wrong_options_are_refused(self):
        with self.assertRaisesRegex(rota.SettingsError, "fail has no option 'max_trys'. Did you mean max_tries"):
            job_options(max_trys=2)(fail)
        with self.assertRaisesRegex(rota.SettingsError, "^suites.without_worker.fail has max_tries='2'"):
            job_options(max_tries="2")(fail)
        with self.assertRaisesRegex(rota.SettingsError, "put it below @task"):
            job_options(max_tries=2)(tasks.add)

    @skipIf(django.VERSION[:2] == (6, 0), "Django 6.0 passes no further arguments to a backend")
    def test_the_task_decorator_takes_options(self):
        with self.assertRaisesRegex(InvalidTask, "no option 'role'.*queue_name"):
            task(role="x")(fail)
        self.assertEqual(Job.objects.get(pk=task(max_tries=4)(fail).using(priority=1).enqueue().id).max_tries, 4)

    def test_other_ids_have_no_result(self):
        other_backend = tasks.add.using(backend="patient").enqueue(1).id
        not_a_task = app.sync.enqueue("this.s").id
        for result_id in ("", "7", None, str(uuid.uuid4()), other_backend, not_a_task):
            self.assertRaises(TaskResultDoesNotExist, default_task_backend.get_result, result_id)
        self.assertNotIn("this", sys.modules)
        self.assertRaises(TaskResultMismatch, tasks.sell_out.get_result, tasks.add.enqueue(1).id)

    def test_a_cancelled_task_has_failed(self):
        result = tasks.add.enqueue(1)
        app.sync.move(result.id, priority=1000)
        app.sync.cancel(result.id, reason="not needed")
        result.refresh()
        self.assertEqual((result.status, result.attempts), ("FAILED", 0))
        self.assertIs(result.errors[0].exception_class, rota.JobCancelled)
        self.assertIn("not needed", result.errors[0].traceback)

    def test_the_in_memory_queue_runs_tasks_by_priority(self):
        with in_memory(project_app()) as queue:
            low, high = tasks.third_time.enqueue(), tasks.add_later.using(priority=1).enqueue(1, 2)
            self.assertEqual(queue.sync.drain()[0].job.kind, "store.tasks.add_later")
            low.refresh()
            high.refresh()
        self.assertEqual((low.status, low.attempts, len(low.errors), high.return_value), ("SUCCESSFUL", 3, 2, 3))
        self.assertFalse(Job.objects.filter(pk=low.id).exists())

    def test_call_command_returns_the_output_or_raises(self):
        result, out = tasks.add.enqueue(1), StringIO()
        call_command("rota", "jobs", "show", result.id, "--json", stdout=out)
        self.assertIn("store.tasks.add", out.getvalue())
        self.assertRaisesRegex(CommandError, "No such command", call_command, "rota", "nonsense")
