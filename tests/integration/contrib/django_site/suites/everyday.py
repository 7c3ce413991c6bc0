"""Uses the queue in every way. Each test expects to find Rota's tables empty."""

import asyncio
import subprocess
import sys

from django.db import connection
from django.test import SimpleTestCase, TestCase, TransactionTestCase
from shop import plain_jobs
from shop.jobs import app, count, count_apart
from shop.models import Video

import rota
from rota.contrib.django.models import Job
from rota.testing import in_memory

SETTINGS_AT_IMPORT = app.settings, app.target, plain_jobs.app.target


def use_every_table(test):
    test.assertEqual((Job.objects.count(), app.sync.pauses()), (0, []))
    test.assertTrue(app.sync.enqueue(count, dedupe=rota.forever_key("once")).created)
    app.sync.enqueue_batch([app.new(count)], then=(count, None))
    app.sync.pause(count_apart)
    test.assertEqual(Job.objects.count(), 2)
    test.assertEqual(len(app.sync.pauses()), 1)


class RolledBack(TestCase):
    def test_first(self):
        use_every_table(self)

    def test_second(self):
        use_every_table(self)

    async def test_asynchronous_calls(self):
        job = await app.enqueue(count)
        await app.cancel(job.id)
        self.assertEqual((await Job.objects.aget()).state, "cancelled")

    def test_a_plain_app(self):
        plain_jobs.app.sync.enqueue(plain_jobs.echo, {})
        self.assertEqual(Job.objects.get().kind, "echo")

    def test_the_settings_name_the_test_database(self):
        self.assertIn(f"/{connection.settings_dict['NAME']}", app.settings.dsn)


class ClassData(TestCase):
    @classmethod
    def setUpTestData(cls):
        app.sync.enqueue(count)

    def test_first(self):
        app.sync.enqueue(count)
        self.assertEqual(Job.objects.count(), 2)

    test_second = test_first


class Flushed(TransactionTestCase):
    def test_first(self):
        use_every_table(self)

    def test_second(self):
        use_every_table(self)


class FlushedWithFewApps(Flushed):
    available_apps = ("shop",)


class WithoutDatabase(SimpleTestCase):
    def test_the_queue_in_memory(self):
        with in_memory(plain_jobs.app) as queue:
            plain_jobs.app.sync.enqueue(plain_jobs.echo, {"n": 1})
            self.assertEqual([ran.result for ran in queue.sync.drain()], [{"n": 1}])


class Workers(TransactionTestCase):
    def test_in_this_process_with_a_child_process(self):
        Video.objects.create(path="a.mp4")

        async def work():
            worker = app.worker()
            running = asyncio.create_task(worker.run())
            try:
                return await app.result(await app.enqueue(count_apart), timeout_s=120)
            finally:
                worker.stop()
                await running

        self.assertEqual(asyncio.run(work()), 1)

    def test_started_by_manage_py(self):
        self.start("manage.py", "rota", "worker")
        Video.objects.create(path="a.mp4")
        self.assertEqual(app.sync.result(app.sync.enqueue(count), timeout_s=120), 1)

    def test_of_a_plain_app(self):
        self.start("-m", "rota.cli.main", "worker", "--alone", "shop.plain_jobs:app")
        self.assertEqual(app.sync.result(app.sync.enqueue("echo", {"n": 1}), timeout_s=120), {"n": 1})

    def start(self, *args):
        worker = subprocess.Popen([sys.executable, *args])
        self.addCleanup(worker.wait)
        self.addCleanup(worker.terminate)
