"""A project's test with a second database, on SQLite."""

import subprocess
import sys

from django.test import TestCase
from shop.jobs import app, count

from rota.contrib.django.models import Job


class Archive(TestCase):
    databases = "__all__"

    def test_both_databases_are_usable(self):
        app.sync.enqueue(count)
        self.assertEqual(Job.objects.count(), 1)
        connect = "import django.db; django.setup(); django.db.connections['archive'].connect()"
        subprocess.run([sys.executable, "-c", connect], check=True)
