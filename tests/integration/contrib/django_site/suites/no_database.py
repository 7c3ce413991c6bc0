"""No test here asks for a database, so Django creates none."""

from django.test import SimpleTestCase
from shop import plain_jobs
from shop.jobs import app

import rota


class Refused(SimpleTestCase):
    def test_the_queue_is_refused(self):
        for each in (app, plain_jobs.app):
            with self.assertRaisesRegex(rota.SettingsError, "has not created a test database for 'default'"):
                each.sync.enqueue("count")


class OptedOut(SimpleTestCase):
    def test_the_configured_database_is_used(self):
        with self.settings(ROTA_USE_TEST_DATABASE=False):
            app.sync.enqueue("count")
