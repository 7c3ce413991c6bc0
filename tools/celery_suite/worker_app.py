"""The worker's Celery app, which matches the one that the suite's fixtures create."""

import os

from celery.contrib.testing.app import TestApp
from t.integration import tasks

from tools.celery_suite.config import configure_test_apps

configure_test_apps()
app = TestApp(
    broker=os.environ["TEST_BROKER"],
    backend=os.environ["TEST_BACKEND"],
    config={"result_extended": True, "task_create_missing_queues": False},
    enable_logging=True,
    set_as_current=True,
)
app.set_default()
app.register_task(tasks.ClassBasedAutoRetryTask)
