"""`manage.py dumpdata`."""

from django.core.management.commands import dumpdata

from rota.contrib.django.management.overrides import Override


class Command(Override, dumpdata.Command):
    """Exists for projects that subclass it. The model `Job` adds Rota's part, also to Django's own command."""
