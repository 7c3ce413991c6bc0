"""The dependencies of a task that runs without a job."""

from unittest import TestCase, mock

from asgiref.sync import async_to_sync
from django.test import override_settings
from store import tasks
from store.interface import signals, task, task_backends
from store.jobs import app
from store.models import Signal

import rota
from rota.testing import in_memory

PACKAGE = type(task_backends).__module__
WITH_IMMEDIATE = {
    "default": {"BACKEND": "rota.contrib.django.RotaBackend"},
    "immediate": {"BACKEND": f"{PACKAGE}.backends.immediate.ImmediateBackend"},
}


def app_name():
    return "store" if rota.current().app is app else "unknown"


def greet(name=rota.Depends(app_name)):
    return f"Hello, {name}"


@task
def call_others():
    return [tasks.with_row.call("a"), tasks.with_row_later.call("b")]


def calls_of(one):
    return one.call, async_to_sync(one.acall)


class DirectCalls(TestCase):
    """`call` and `acall`, which Django's immediate backend uses too."""

    def test_a_call_provides_the_dependencies_that_it_does_not_pass(self):
        for call in (*calls_of(tasks.with_row), *calls_of(tasks.with_row_later)):
            self.assertEqual(call("a"), "provided a")
            self.assertEqual(call("b", Signal(result_id="passed")), "passed")
            self.assertEqual(call("b", row=Signal(result_id="passed")), "passed")
        self.assertEqual([row.result_id for row in Signal.objects.all()], ["provided a"] * 4)

    def test_a_provider_gets_the_app_and_can_be_overridden(self):
        for call in calls_of(task(greet)):
            self.assertEqual(call(), "Hello, store")
            with in_memory(app) as queue:
                queue.override(app_name, lambda: "test")
                self.assertEqual(call(), "Hello, test")

    def test_a_job_can_call_a_task(self):
        with in_memory(app) as queue:
            queue.override(tasks.atomic, lambda name: Signal(result_id=name))
            result = call_others.enqueue()
            queue.sync.drain()
            result.refresh()
        self.assertEqual(result.return_value, ["a", "b"])

    @override_settings(TASKS=WITH_IMMEDIATE)
    def test_a_task_of_another_backend_fails_when_it_uses_a_dependency(self):
        # The store's receivers accept only Rota's backend.
        for signal in (signals.task_enqueued, signals.task_started, signals.task_finished):
            self.enterContext(mock.patch.object(signal, "send"))
        self.assertEqual(task(greet).using(backend="immediate").enqueue().return_value, "Hello, store")
        (error,) = task(greet, backend="immediate").enqueue().errors
        self.assertIn("rota.Depends(app_name) was not replaced", error.traceback)
