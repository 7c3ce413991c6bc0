"""Calls join Django's transaction. The alias `other` is a second database, without Rota's tables."""

import asyncio
import itertools
import unittest
import uuid
from contextlib import contextmanager

import psycopg
import pytest
from asgiref.sync import async_to_sync, sync_to_async
from celery import Celery, group
from celery.exceptions import Ignore
from django.apps import apps
from django.core.exceptions import SynchronousOnlyOperation
from django.db import connection, transaction
from django.test import override_settings
from store.jobs import app
from store.models import Signal
from store.tasks import add, third_time

import rota
from rota.contrib.django import project
from rota.contrib.django.dsn import project_dsn
from rota.contrib.django.models import Job
from rota.testing import drain, in_memory


@app.task
def note(value=None): ...


async def first_item(job):
    return await anext(app.stream(job))


async def first_status(job):
    return await anext(app.watch(job))


def parent():
    with rolled_back():
        note.enqueue()
    with transaction.atomic():
        note.enqueue()


async def async_parent():
    await note.aenqueue()


@contextmanager
def rolled_back():
    with transaction.atomic():
        yield
        transaction.set_rollback(True)


WAYS = {
    "Django's task": lambda: add.enqueue(1),
    "enqueue": note.enqueue,
    "many": lambda: app.sync.enqueue_many([note.new()]),
    "batch": lambda: app.sync.enqueue_batch([note.new()], then=note.new()),
    "aenqueue": async_to_sync(note.aenqueue),
    "async many": lambda: async_to_sync(app.enqueue_many)([note.new()]),
    "async batch": lambda: async_to_sync(app.enqueue_batch)([note.new()], then=note.new()),
    "plain app at another address": lambda: rota.App(dsn=project_dsn(application_name="x")).sync.enqueue("note"),
}
SENDERS = {
    "blocking": (app.sync.signal, app.sync.send, app.sync.wake),
    "async": tuple(map(async_to_sync, (app.signal, app.send, app.wake))),
}


class Atomic(unittest.TestCase):
    @contextmanager
    def adds(self, count):
        before = Job.objects.count()
        yield
        assert Job.objects.count() - before == count

    def test_each_way_to_enqueue_follows_the_transaction(self):
        for name, enqueue in WAYS.items():
            with self.subTest(name):
                with self.adds(0), rolled_back():
                    enqueue()
                with self.adds(1), transaction.atomic():
                    enqueue()
                    with rolled_back():
                        enqueue()
                with self.adds(1), transaction.atomic(using="other"):
                    with pytest.raises(rota.EnqueueError, match="on_commit"):
                        enqueue()
                    transaction.on_commit(enqueue, using="other")

    def test_a_new_job_gets_the_signals_and_messages_of_its_transaction(self):
        own = project.DjangoApp()

        @own.task
        async def listen():
            ctx = rota.current()
            return [await ctx.wait("go"), await ctx.receive("a", "add"), await ctx.receive("b", "add")]

        for (name, (signal, send, wake)), by_key in itertools.product(SENDERS.items(), (False, True)):
            with self.subTest(name, by_key=by_key):
                key = rota.open_key(str(uuid.uuid4()))
                for block in (rolled_back, transaction.atomic):
                    with self.adds(block is transaction.atomic), block():
                        job = listen.using(dedupe=key).enqueue()
                        to = key if by_key else job
                        assert [signal(to, "go", n) for n in (1, 2)] == [True, False]
                        assert [send(to, "add", "tea", key="once") for _ in range(2)] == [True, False]
                        with rolled_back():
                            send(to, "add", "salt")
                        send(to, "add", "milk")
                        assert not wake(job)
                asyncio.run(drain(own))
                assert own.sync.result(job, timeout_s=30) == [1, "tea", "milk"]

    def test_an_unknown_job_is_not_found_and_the_transaction_stays_usable(self):
        for (signal, _, _), to in itertools.product(SENDERS.values(), (uuid.uuid4(), rota.open_key("unknown"))):
            with self.adds(1), transaction.atomic():
                with pytest.raises(rota.JobNotFound):
                    signal(to, "go")
                note.enqueue()

    def test_the_setting_cannot_be_turned_off(self):
        with override_settings(ROTA_ATOMIC_ENQUEUE=True), self.adds(0), rolled_back():
            note.enqueue()
        with override_settings(ROTA_ATOMIC_ENQUEUE=False), pytest.raises(rota.SettingsError, match="outside_trans"):
            apps.get_app_config("rota").ready()

    def test_a_job_survives_outside_the_transaction_or_on_its_own_connection(self):
        for enqueue, alias in itertools.product(WAYS.values(), ("default", "other")):
            with self.adds(1), transaction.atomic(using=alias), rota.outside_transaction():
                enqueue()
                transaction.set_rollback(True, using=alias)
        with self.adds(1), psycopg.connect(project_dsn()) as own, rolled_back():
            note.using(conn=own).enqueue()

    def test_celerys_messages_join_unless_their_option_is_off(self):
        celery = Celery(broker="rota://", backend="rota://", set_as_current=False)
        with self.adds(0), rolled_back():
            result = celery.send_task("any")
            with pytest.raises(rota.RotaError, match="Cannot wait"):
                result.get(timeout=30)
        with self.adds(1), rolled_back(), rota.outside_transaction():
            celery.send_task("any")
        with self.adds(1), transaction.atomic(using="other"):
            celery.send_task("any")
        celery = Celery(broker="rota://", broker_transport_options={"transactional": False}, set_as_current=False)
        with self.adds(1), rolled_back():
            celery.send_task("any")

    def test_the_replacement_of_a_celery_task_survives_the_rollback_that_it_causes(self):
        celery = Celery(broker="rota://", backend="rota://", set_as_current=False)

        @celery.task(bind=True, shared=False)
        def split(task):
            task.request.update({"id": str(uuid.uuid4()), "called_directly": False})
            with transaction.atomic():
                task.replace(group(split.s(), split.s()))

        with self.adds(2), pytest.raises(Ignore):
            split()

    def test_a_wait_that_needs_the_commit_raises(self):
        waits = (
            lambda job: app.sync.result(job, timeout_s=30),
            lambda job: async_to_sync(app.result)(job, timeout_s=30),
            lambda job: next(app.sync.stream(job)),
            async_to_sync(first_item),
            lambda job: next(app.sync.watch(job)),
            async_to_sync(first_status),
        )
        old = note.using(delay_s=3600).enqueue()
        changes = (
            note.enqueue,
            lambda: app.sync.signal(old, "go") and old,
            lambda: app.sync.send(old, "chat", 1) and old,
            lambda: app.sync.move(old, delay_s=0) and old,
            lambda: app.sync.cancel(old) and old,
        )
        for wait, change in itertools.product(waits, changes):
            with rolled_back():
                with transaction.atomic():
                    job = change()
                with pytest.raises(rota.RotaError, match="Cannot wait"):
                    wait(job)
        with rolled_back():
            note.enqueue()
            with rota.outside_transaction():
                app.sync.cancel(old)
            with pytest.raises(rota.JobCancelled):
                app.sync.result(old, timeout_s=30)
            for run in (async_to_sync(drain), lambda app: asyncio.run(drain(app))):
                with pytest.raises(rota.RotaError, match="TransactionTestCase"):
                    run(app)

    def test_an_event_loop_that_cannot_reach_the_transaction_is_refused(self):
        with self.adds(0), rolled_back(), pytest.raises(SynchronousOnlyOperation, match="async_to_sync"):
            asyncio.run(note.aenqueue())

    def test_a_coroutine_outside_a_transaction_may_block(self):
        async def view():
            note.enqueue()

        with self.adds(2):
            asyncio.run(view())
            async_to_sync(view)()

    def test_a_manual_transaction_is_joined(self):
        with self.adds(0):
            transaction.set_autocommit(False)
            note.enqueue()
            transaction.rollback()
            transaction.set_autocommit(True)

    def test_no_connection_of_djangos_is_opened_outside_a_transaction(self):
        connection.close()
        note.enqueue()
        assert connection.connection is None

    def test_a_blocking_enqueue_in_a_coroutine_is_refused(self):
        async def view():
            note.enqueue()

        with rolled_back(), pytest.raises(SynchronousOnlyOperation, match="aenqueue"):
            async_to_sync(view)()

    def test_a_job_joins_its_own_transactions(self):
        own = project.DjangoApp()
        own.task(parent).enqueue()
        with self.adds(1):
            asyncio.run(drain(own))

    def test_an_async_job_does_not_join_another_transaction_in_the_shared_thread(self):
        own, others = project.DjangoApp(), rolled_back()
        own.task(async_parent).enqueue()

        async def run():
            await sync_to_async(others.__enter__)()
            try:
                await drain(own)
            finally:
                await sync_to_async(others.__exit__)(None, None, None)

        with self.adds(1):
            asyncio.run(run())

    def test_the_in_memory_queue_gets_the_job(self):
        with self.adds(0), in_memory(app) as queue, transaction.atomic():
            note.enqueue()
            queue.assert_enqueued(note)

    def test_a_tenants_job_joins_only_the_transaction_of_its_database(self):
        with override_settings(ROTA_DATABASES=["other", "default"]):
            several = project.DjangoApp()
            several.tenant_database(lambda tenant: tenant)
            with transaction.atomic(), pytest.raises(rota.EnqueueError, match="on_commit"):
                several.sync.enqueue("note", tenant="other")
            with transaction.atomic(using="other"), rolled_back():
                jobs = [several.sync.enqueue("note", tenant="default"), several.on("default").sync.enqueue("note")]
                added = Job.objects.using("default").filter(id__in=[job.id for job in jobs])
                assert added.count() == 2
                assert several.on("default").sync.signal(jobs[0], "go")
        assert added.count() == 0

    def test_a_new_job_is_found_among_several_databases(self):
        with override_settings(ROTA_DATABASES=["default"]), transaction.atomic(using="other"), rolled_back():
            several, key = project.DjangoApp(), rota.open_key("routed")
            job = several.on("default").sync.enqueue("note", dedupe=key)
            assert [several.sync.signal(key, "go"), async_to_sync(several.signal)(job, "go")] == [True, False]

    def test_a_reminder_is_replaced_in_the_transaction(self):
        def reschedule(user):
            app.sync.jobs.cancel(task=add, payload={"a": user})
            return add.using(delay_s=3600).enqueue(user).id

        def reminders():
            return [str(job.id) for job in app.sync.jobs.list(task=add, payload={"a": "ann"}, state="queued")]

        old, other = reschedule("ann"), reschedule("bob")
        with rolled_back():
            new = reschedule("ann")
            assert app.sync.status(new).state == "queued"
            assert reminders() == [new]
        assert reminders() == [old]
        with transaction.atomic():
            reschedule("ann")
            new = reschedule("ann")
        assert reminders() == [new]
        with rolled_back():
            app.sync.cancel(other)
        assert app.sync.status(other).state == "queued"

    def test_a_task_is_found_on_each_queue_and_backend(self):
        def ids(**conditions):
            return [str(job.id) for job in app.sync.jobs.list(**conditions)][::-1]

        copies = (add, add.using(queue_name="Mail.Out"), add.using(backend="patient"))
        added = [copies[0].enqueue("x", "y").id, copies[1].enqueue("x", b="y").id, copies[2].enqueue(b="y", a="x").id]
        add.enqueue("y", "x")
        for task in copies:
            assert ids(task=task, payload={"a": "x", "b": "y"}) == added
        assert ids(task="store.tasks.add", payload={"a": "x", "b": "y"}) == ids(payload={"a": "x", "b": "y"}) == added
        assert ids(task="store.tasks.add@Mail.Out", payload={"a": "x"}) == added[1:2]
        with pytest.raises(rota.SettingsError, match="no argument 'context'"):
            ids(task=third_time, payload={"context": 1})

    def test_errors_name_the_fix(self):
        for task, error in ((add, TypeError), (note, rota.PayloadError)):
            with pytest.raises(error, match="pass its primary key"):
                task.enqueue(Signal())
        with override_settings(ROTA_DATABASE="other"):
            for enqueue in (lambda: add.enqueue(1), lambda: project.DjangoApp().sync.enqueue("note")):
                with pytest.raises(rota.SchemaError, match=r"Run: python manage\.py migrate"):
                    enqueue()
