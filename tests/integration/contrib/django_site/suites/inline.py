"""A project's tests in which the in-memory queue runs jobs on the caller's own connection."""

import asyncio
from unittest.mock import patch

from django.db import connection, transaction
from django.test import TransactionTestCase, override_settings
from shop.jobs import app, count, count_awaiting
from shop.models import Video

import rota
from rota.testing import in_memory
from rota.worker.io.execution import threads


@app.middleware
def around(ctx):
    yield


@app.task(retry=rota.Fixed(0))
def disconnect_once():
    if rota.current().job.tries == 1:
        connection.cursor().execute("SELECT pg_terminate_backend(pg_backend_pid())")
    return Video.objects.count()


@app.task(timeout_s=0.2, max_tries=1)
def slow_query():
    connection.cursor().execute("SELECT pg_sleep(600)")


class Inline(TransactionTestCase):
    def setUp(self):
        Video.objects.bulk_create(Video(path=name) for name in "abc")
        self.queue = self.enterContext(in_memory(app, runs_at_once=True))

    def results(self):
        return [run.result for run in self.queue.ran]

    def test_an_iterator_continues(self):
        for _ in Video.objects.iterator(chunk_size=1):
            app.sync.enqueue(count)
            app.sync.enqueue(count_awaiting)
            self.queue.sync.run_one(count)
        self.assertEqual(self.results(), [3] * 9)

    def test_an_async_iterator_continues_after_a_pause(self):
        async def enqueue_each():
            async for _ in Video.objects.aiterator(chunk_size=1):
                await app.enqueue(count_awaiting)
                await asyncio.sleep(0.1)

        with patch.object(threads, "CHECK_S", 0.01), patch.object(threads, "has_idled_enough", return_value=True):
            asyncio.run(enqueue_each())
        self.assertEqual(self.results(), [3] * 3)

    def test_a_transaction_without_autocommit_continues(self):
        self.addCleanup(connection.close)
        transaction.set_autocommit(False)
        Video.objects.create(path="d")
        app.sync.enqueue(count)
        transaction.commit()
        self.assertEqual((self.results(), Video.objects.count()), ([4], 4))

    @override_settings(DEBUG=True)
    def test_queries_are_counted(self):
        with self.assertNumQueries(1):
            app.sync.enqueue(count)

    def test_a_broken_connection_is_replaced(self):
        disconnect_once.enqueue()
        self.assertEqual(self.results(), [None, 3])

    def test_a_timeout_cancels_the_query(self):
        slow_query.enqueue()
        self.assertEqual(([run.state for run in self.queue.ran], Video.objects.count()), (["failed"], 3))
        sleeping = "SELECT pid FROM pg_stat_activity WHERE datname = current_database() AND wait_event = 'PgSleep'"
        self.assertEqual(connection.cursor().execute(sleeping).fetchall(), [])
