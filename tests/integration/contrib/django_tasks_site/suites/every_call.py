"""Each public call of an app, in Django's transaction. The alias `other` is a second database."""

import inspect
import unittest
import uuid
from contextlib import contextmanager
from types import SimpleNamespace

import psycopg
import pytest
from asgiref.sync import async_to_sync
from django.db import connection, transaction
from store.jobs import app

import rota
from rota.contrib.django.dsn import project_dsn
from rota.io.postgres.fragments import expand

URL = "https://example.com/hooks"
STEP = "INSERT INTO rota.steps (job_id, name, type, state, number, result) VALUES (%s, 'a', 'step', 'done', 1, '7')"
START = f"""UPDATE rota.open_jobs SET state = 'leased', lease_epoch = 1, leased_by = 'w', tries = 1, started_at = now(),
    lease_until = now() + interval '1 hour' WHERE tenant = %s AND {expand("(SELECT :state_program) <> ''")}"""
LOCK_DELIVERY = "SELECT FROM rota.webhook_event_deliveries WHERE id = %s FOR UPDATE NOWAIT"
LOCK_ADMISSION = "SELECT pg_try_advisory_xact_lock(hashtextextended('rota admission', 0))"
WRITES = {
    "enqueue": lambda call, _: call("note"),
    "enqueue_many": lambda call, _: call([app.new("note")]),
    "enqueue_batch": lambda call, _: call([app.new("note")]),
    "cancel": lambda call, given: call(given.job, children=True),
    "move": lambda call, given: call(given.job, priority=3),
    "signal": lambda call, given: call(given.key, "go"),
    "send": lambda call, given: call(given.job, "chat", 1),
    "wake": lambda call, given: call(given.job),
    "pause": lambda call, given: call(tenant=given.name, for_s=60),
    "resume": lambda call, given: call(queue=given.name),
    "hold_key": lambda call, given: call(given.name, for_s=60),
    "jobs.cancel": lambda call, given: call(ids=[given.job.id]),
    "jobs.retry": lambda call, given: call(ids=[given.ended.id]),
    "schedules.set": lambda call, given: call(given.name, "note", every_s=7),
    "schedules.pause": lambda call, given: call(given.name),
    "schedules.resume": lambda call, given: call(f"paused {given.name}"),
    "schedules.run": lambda call, given: call(given.name),
    "schedules.delete": lambda call, given: call(given.name),
    "webhooks.emit": lambda call, given: call("order.paid", tenant=given.name),
    "webhooks.add": lambda call, given: call(URL, tenant=given.name, headers={"A": "b"}, rate_per_second=2),
    "webhooks.update": lambda call, given: call(given.target, description="new", headers={"A": "b"}),
    "webhooks.remove": lambda call, given: call(given.target),
    "webhooks.enable": lambda call, given: call(given.off),
    "webhooks.disable": lambda call, given: call(given.target),
    "webhooks.rotate_secret": lambda call, given: call(given.target),
    "webhooks.send_test": lambda call, given: call(given.target),
    "webhooks.replay": lambda call, given: call(given.delivery),
    "webhooks.replay_all": lambda call, given: call(given.target),
}
READS = {
    "status": lambda call, given: call(given.job),
    "steps": lambda call, given: call(given.ended),
    "position": lambda call, given: call(given.job),
    "find": lambda call, given: call(given.key),
    "batch_status": lambda call, given: call(given.batch),
    "batch_results": lambda call, given: call(given.batch),
    "admin_jobs": lambda call, given: call(rota.Viewer.of_tenant(given.name)),
    "pauses": lambda call, given: [pause for pause in call() if pause.name == given.name],
    "jobs.list": lambda call, given: call(ids=[given.job.id]),
    "jobs.count": lambda call, given: call(ids=[given.job.id]),
    "schedules.get": lambda call, given: call(given.name),
    "schedules.list": lambda call, given: call(prefix=given.name),
    "webhooks.get": lambda call, given: call(given.target),
    "webhooks.targets": lambda call, given: call(tenant=given.name),
    "webhooks.secret": lambda call, given: call(given.target),
    "webhooks.counts": lambda call, given: call(given.target),
    "webhooks.deliveries": lambda call, given: call(given.target, event_type="rota.webhook.test"),
    "webhooks.delivery": lambda call, given: call(given.delivery),
    "webhooks.body": lambda call, given: call(given.delivery),
    "webhooks.tries": lambda call, given: call(given.target),
}
WAITS = {"result", "stream", "watch"}
"""The suite `atomic` tests these."""
WITHOUT_STATEMENTS = {"run", "start", "stop"}


def forms(name):
    """Returns the blocking and the asynchronous form of a call."""
    part, _, method = name.rpartition(".")
    blocking, other = (getattr(getattr(owner, part) if part else owner, method) for owner in (app.sync, app))
    return blocking, async_to_sync(other)


def prepare():
    name, sync = uuid.uuid4().hex, app.sync
    key = rota.open_key(name)
    job, ended = sync.enqueue("note", dedupe=key, tenant=name), sync.enqueue("note")
    sync.cancel(ended)
    sync.pause(queue=name)
    sync.schedules.set(name, "note", every_s=3600)
    sync.schedules.set(f"paused {name}", "note", every_s=3600, paused=True)
    target, off = sync.webhooks.add(URL, tenant=name), sync.webhooks.add(URL, tenant=name)
    sync.webhooks.disable(off)
    delivery, batch = sync.webhooks.send_test(target), sync.enqueue_batch([app.new("note")]).id
    with connection.cursor() as cursor:
        cursor.execute("UPDATE rota.webhook_event_deliveries SET state = 'failed' WHERE id = %s", [delivery])
        cursor.execute(STEP, [ended.id])
    return SimpleNamespace(
        name=name, key=key, job=job, ended=ended, target=target, off=off, delivery=delivery, batch=batch
    )


@contextmanager
def rolled_back():
    with transaction.atomic():
        yield
        transaction.set_rollback(True)


class EveryCall(unittest.TestCase):
    def setUp(self):
        self.observer = self.enterContext(psycopg.connect(project_dsn(), autocommit=True))
        tables = self.observer.execute("SELECT tablename FROM pg_tables WHERE schemaname = 'rota'")
        self.all_rows = " UNION ALL ".join(f"SELECT '{name}', xmin::text, ctid FROM rota.{name}" for (name,) in tables)

    def committed(self):
        return set(self.observer.execute(self.all_rows, prepare=True))

    def test_each_call_is_listed(self):
        found = set()
        for owner in (app, app.sync):
            for part in ("", "jobs", "schedules", "webhooks"):
                for name, member in inspect.getmembers_static(type(getattr(owner, part) if part else owner)):
                    is_call = inspect.isfunction if owner is app.sync else inspect.iscoroutinefunction
                    if is_call(member) and not name.startswith("_"):
                        found.add(f"{part}.{name}".lstrip("."))
        assert found == {*WRITES, *READS, *WAITS, *WITHOUT_STATEMENTS}

    def test_a_write_follows_the_transaction(self):
        for index, (name, write) in enumerate(WRITES.items()):
            with self.subTest(name):
                given = prepare()
                before = self.committed()
                for call in forms(name):
                    with rolled_back():
                        write(call, given)
                    with transaction.atomic(using="other"), pytest.raises(rota.EnqueueError, match="on_commit"):
                        write(call, given)
                assert self.committed() == before
                with transaction.atomic():
                    write(forms(name)[index % 2], given)
                # The job has no sleep to end.
                assert self.committed() != before or name == "wake"

    def test_a_write_locks_nothing_that_a_running_job_needs(self):
        given = prepare()
        given.delivery = app.sync.webhooks.send_test(given.target)
        self.observer.execute(START, [given.name])
        for name, write in WRITES.items():
            with self.subTest(name), rolled_back():
                write(forms(name)[0], given)
                running = self.observer.execute("SELECT FROM rota.open_jobs WHERE state = 'leased' FOR UPDATE NOWAIT")
                assert running.rowcount >= 2
                self.observer.execute(LOCK_DELIVERY, [given.delivery])
                assert self.observer.execute(LOCK_ADMISSION).fetchone() == (True,)

    def test_the_transaction_commits_after_a_caught_refusal(self):
        given = prepare()
        for enqueue in forms("enqueue"):
            with transaction.atomic():
                kept = enqueue("note")
                for options in ({"dedupe": given.key, "tenant": "another"}, {"after": [uuid.uuid4()]}):
                    with pytest.raises(rota.EnqueueError):
                        enqueue("note", **options)
            assert app.sync.status(kept).state == "queued"

    def test_a_write_can_stay_outside(self):
        for form in (0, 1):
            given = prepare()
            with rolled_back(), rota.outside_transaction():
                forms("cancel")[form](given.job)
                forms("webhooks.remove")[form](given.target)
            assert app.sync.status(given.job).state == "cancelled"
            assert [target.id for target in app.sync.webhooks.targets(tenant=given.name)] == [given.off.id]

    def test_a_read_sees_the_transaction_and_returns_what_it_does_after_the_commit(self):
        seen = {}
        with transaction.atomic():
            given = prepare()
            for name, read in READS.items():
                for form, call in enumerate(forms(name)):
                    with self.subTest(name), self.uses_connection():
                        seen[name, form] = read(call, given)
        with transaction.atomic(using="other"):
            for (name, form), inside in seen.items():
                with self.subTest(name):
                    assert READS[name](forms(name)[form], given) == inside

    @contextmanager
    def uses_connection(self):
        statements = []

        def record(execute, sql, *args):
            statements.append(sql)
            return execute(sql, *args)

        with connection.execute_wrapper(record):
            yield
        assert statements
