"""`manage.py loaddata`."""

from django.core.management.commands import loaddata

from rota.contrib.django.management.overrides import Override


class Command(Override, loaddata.Command):
    """Exists for projects that subclass it. `keep_jobs_whole` adds Rota's part to Django's own command."""
