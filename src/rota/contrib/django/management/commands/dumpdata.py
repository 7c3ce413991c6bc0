"""`manage.py dumpdata`."""

from typing import Any

from django.core.management.commands import dumpdata

from rota.contrib.django.dumps import DUMPING


class Command(dumpdata.Command):
    """Also writes the parts of each job that its model lacks."""

    def handle(self, *labels: str, **options: Any) -> None:
        """Runs Django's command, with the field `dump` of jobs filled in."""
        token = DUMPING.set(True)
        try:
            super().handle(*labels, **options)
        finally:
            DUMPING.reset(token)
