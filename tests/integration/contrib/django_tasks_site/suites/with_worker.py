"""Tasks on a real worker, which the caller has started."""

import time
from datetime import timedelta
from unittest import TestCase

from asgiref.sync import async_to_sync
from billing.tasks import charge, count_signals
from django.db.models import TextChoices
from django.utils import timezone
from store import reports, tasks, urls
from store.interface import default_task_backend, task_backends
from store.jobs import app
from store.models import Signal

import rota
from rota.contrib.django.models import Job


def finished(result):
    """Refreshes a result until its task has finished."""
    deadline = time.monotonic() + 120
    while not result.is_finished:
        assert time.monotonic() < deadline, result
        time.sleep(0.05)
        result.refresh()
    return result


def signals_of(result):
    """Returns each signal's name, status, attempts, number of errors, and return value or handled exception."""
    sent = Signal.objects.filter(result_id=result.id).order_by("id").values_list("data", flat=True)
    # Outside a transaction, a worker can start the task before `enqueue` has sent its signal.
    return sorted(sent, key=lambda signal: signal[0] != "enqueued")


class Results(TestCase):
    """What a finished task's result and signals contain."""

    def test_a_task_inherits_the_tenant_of_the_job_that_enqueues_it(self):
        job = app.sync.enqueue("store.tasks.enqueue_another", {"args": [], "kwargs": {}}, tenant="acme")
        self.assertEqual(Job.objects.get(pk=app.sync.result(job, timeout_s=120)).tenant, "acme")

    def test_a_cancelled_task_compensates(self):
        result, deadline = tasks.refund_when_cancelled.enqueue(), time.monotonic() + 120
        while not app.sync.steps(result.id) and time.monotonic() < deadline:
            time.sleep(0.05)
        app.sync.cancel(result.id)
        self.assertEqual(finished(result).errors[-1].exception_class, rota.JobCancelled)
        self.assertEqual([step.result for step in app.sync.steps(result.id)], [None, "refunded"])
        self.assertEqual([sent[1] for sent in signals_of(result) if sent[0] == "finished"], ["FAILED"])

    def test_a_task_gets_its_dependencies(self):
        with self.assertRaisesRegex(TypeError, "injected"):
            tasks.with_row.enqueue("a", row=1)
        with self.assertRaisesRegex(TypeError, "too many"):
            tasks.with_row.enqueue("a", 1)
        failing = tasks.with_row.enqueue("c", as_set=True)
        results = [tasks.with_row.enqueue("a"), tasks.with_row_later.enqueue("b")]
        self.assertEqual([finished(one).return_value for one in results], ["provided a", "provided b"])
        self.assertEqual(finished(failing).status, "FAILED")
        rows = Signal.objects.filter(result_id__startswith="provided")
        self.assertCountEqual([row.result_id for row in rows], ["provided a", "provided b"])

    def test_a_success(self):
        result = finished(tasks.add.enqueue(1, b=2))
        self.assertEqual((result.status, result.return_value, result.errors), ("SUCCESSFUL", [3], []))
        self.assertEqual(result.worker_ids, [Job.objects.get(pk=result.id).leased_by])
        self.assertTrue(result.enqueued_at <= result.started_at == result.last_attempted_at <= result.finished_at)
        self.assertEqual(tasks.add.get_result(result.id), result)
        self.assertEqual(
            signals_of(result),
            [
                ["enqueued", "READY", 0, 0, None],
                ["started", "RUNNING", 1, 0, None],
                ["finished", "SUCCESSFUL", 1, 0, [3]],
            ],
        )

    def test_a_coroutine_and_the_async_methods(self):
        result = async_to_sync(tasks.add_later.aenqueue)(1, 2)
        finished(async_to_sync(default_task_backend.aget_result)(result.id))
        async_to_sync(result.arefresh)()
        self.assertEqual(result.return_value, 3)
        self.assertEqual(signals_of(result)[-1], ["finished", "SUCCESSFUL", 1, 0, 3])

    def test_an_exception_fails_a_task_after_one_try(self):
        for task in (tasks.sell_out, tasks.sell_out_later, tasks.sell_out_apart):
            with self.subTest(task.name):
                result = finished(task.enqueue())
                (error,) = result.errors
                self.assertEqual((result.status, result.attempts), ("FAILED", 1))
                self.assertIs(error.exception_class, tasks.OutOfStock)
                self.assertIn('raise OutOfStock("no more tea")', error.traceback)
                self.assertEqual(signals_of(result)[-1], ["finished", "FAILED", 1, 1, "OutOfStock"])

    def test_each_try_has_its_error_and_its_worker(self):
        result = finished(tasks.third_time.enqueue())
        self.assertEqual(result.return_value, [result.id, "RUNNING", ["builtins.KeyError", "store.tasks.OutOfStock"]])
        self.assertEqual([error.exception_class for error in result.errors], [KeyError, tasks.OutOfStock])
        self.assertEqual((result.attempts, all(result.worker_ids)), (3, True))
        self.assertLess(result.started_at, result.last_attempted_at)
        self.assertEqual(
            [signal[:4] for signal in signals_of(result)[1:]],
            [*(["started", "RUNNING", n + 1, n] for n in range(3)), ["finished", "SUCCESSFUL", 3, 2]],
        )

    def test_a_choice_arrives_as_its_value(self):
        result = finished(tasks.add.enqueue([TextChoices("Size", "SMALL").SMALL], []))
        self.assertIs(type(app.sync.result(result.id)[0][0]), str)

    def test_a_return_value_that_is_not_json_fails_the_task(self):
        self.assertIs(finished(tasks.return_a_set.enqueue()).errors[0].exception_class, TypeError)

    def test_an_unknown_argument_waits_for_a_newer_worker(self):
        deadline = time.monotonic() + 120
        for payload in ({"args": [1, 2, 3]}, {"args": [1], "kwargs": {"c": 3}}):
            job = app.sync.enqueue("store.tasks.add", payload)
            while (row := Job.objects.get(pk=job.id)).last_error is None:
                self.assertLess(time.monotonic(), deadline)
                time.sleep(0.05)
            self.assertIn("has no parameter", row.last_error)
            self.assertIsNone(row.finished_at)
            app.sync.cancel(job)

    def test_a_timeout_has_an_exception_class(self):
        result = finished(tasks.hang.enqueue())
        self.assertEqual([error.exception_class for error in result.errors], [rota.JobTimeout])

    def test_a_timeout_sends_task_finished(self):
        for task in (tasks.expire, tasks.expire_later):
            with self.subTest(task.name):
                self.assertEqual(signals_of(finished(task.enqueue()))[-1][:4], ["finished", "FAILED", 1, 1])

    def test_a_broken_receiver_does_not_fail_a_task(self):
        self.assertEqual(finished(tasks.add.enqueue("break the", " receiver")).return_value, ["break the receiver"])

    def test_a_child_process(self):
        result = finished(tasks.describe_process.enqueue())
        self.assertEqual(result.errors, [])
        pid, worker_ids, table = result.return_value
        self.assertEqual((worker_ids, table), (result.worker_ids, "store_signal"))
        self.assertNotIn(f":{pid}:", f":{worker_ids[0]}:")

    def test_the_lease_is_renewed_without_progress(self):
        self.assertEqual(finished(tasks.outlast_the_lease.enqueue()).status, "SUCCESSFUL")

    def test_another_backend_has_its_own_options(self):
        result = finished(tasks.sell_out.using(backend="patient").enqueue())
        self.assertEqual((result.backend, result.attempts, len(result.errors)), ("patient", 2, 2))
        self.assertEqual(task_backends["patient"].get_result(result.id).task.backend, "patient")

    def test_a_deferred_task_starts_after_its_time(self):
        at = timezone.now() + timedelta(seconds=0.5)
        self.assertGreaterEqual(finished(tasks.add.using(run_after=at).enqueue(1)).started_at, at)

    def test_a_payload_of_another_form_fails_with_a_message(self):
        # This program would refuse it, because it knows the task.
        job = app.sync.enqueue(rota.NewJob("store.tasks.add", '{"a": 1}'))
        (error,) = finished(tasks.add.get_result(str(job.id))).errors
        self.assertIs(error.exception_class, rota.JobFailed)
        self.assertIn("`a`", error.traceback)

    def test_the_worker_has_discovered_all_modules(self):
        self.assertEqual(finished(reports.report.enqueue()).return_value, "report")
        self.assertEqual(finished(urls.count_visit.enqueue()).return_value, "visit")
        self.assertEqual(app.sync.result(app.sync.enqueue(count_signals), timeout_s=120), 0)
        self.assertEqual(app.sync.result(charge.enqueue(5), timeout_s=120), 5)
