"""Rota's migration 0052."""

from rota.contrib.django.operations import migration

Migration = migration(52, after="0051_older_workers")
