"""The bootstep that takes the place of `rota.contrib.celery.consumer.step` on Windows."""

from typing import Any

from celery import bootsteps

from rota.contrib.celery.broker import is_rota
from rota.io.posix_only import require_posix


class Refusal(bootsteps.Step):
    """Ends a worker whose broker is Rota before it starts. The workers of other brokers are left alone."""

    def include_if(self, consumer: Any) -> bool:
        """Returns False, or raises `SettingsError`."""
        if is_rota(consumer.app.connection_for_read()):
            require_posix("A Celery worker on Rota")
        return False
