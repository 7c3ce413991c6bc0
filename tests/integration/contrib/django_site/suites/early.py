"""For a project with `shop.early` installed."""

from django.test import TestCase
from shop.early import app, runner

from rota.contrib.django.models import Job


class OpenPools(TestCase):
    def test_they_move_to_the_test_database(self):
        with runner:
            runner.run(app.enqueue("count"))
        app.sync.enqueue("count")
        self.assertEqual(Job.objects.count(), 2)
