"""The Celery settings that the worker and the tests share."""

import os
from typing import Final

from celery.contrib.testing.app import DEFAULT_TEST_CONFIG
from celery.loaders.base import BaseLoader

from tools.celery_suite.systems import SYSTEMS

SYSTEM: Final = SYSTEMS[os.environ["CELERY_SUITE_SYSTEM"]]


def configure_test_apps() -> None:
    """Makes every test app of this process use the system named in CELERY_SUITE_SYSTEM."""
    if SYSTEM.on_rota:
        DEFAULT_TEST_CONFIG["broker_transport"] = "rota.contrib.celery:Transport"
    if SYSTEM.rota_results:
        # Many tests skip themselves unless result_backend starts with "redis", so the URL stays and its class changes.
        BaseLoader.override_backends = {"redis": "rota.contrib.celery:Backend"}
