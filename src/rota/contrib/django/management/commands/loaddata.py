"""`manage.py loaddata`."""

from django.core.management.commands import loaddata

from rota.contrib.django.management.overrides import Override


class Command(Override, loaddata.Command):
    """Exists for projects that subclass it. The model `Job` adds Rota's part, also to Django's own command."""
