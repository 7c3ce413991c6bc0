"""`manage.py loaddata`, which Django also runs for the fixtures of a test."""

from typing import Any

from django.core.management.commands import loaddata
from django.db import connections

from rota.contrib.django import fixtures


class Command(loaddata.Command):
    """Restores the jobs of all fixtures together, and reports those that are left out."""

    def loaddata(self, fixture_labels: Any) -> None:
        """Loads the fixtures. Django has begun a transaction."""
        jobs: list[Any] = []
        token = fixtures.COLLECTED.set(jobs)
        try:
            super().loaddata(fixture_labels)
        finally:
            fixtures.COLLECTED.reset(token)
        for message in fixtures.restore(jobs, connections[self.using]) if jobs else ():
            self.stderr.write(message)
