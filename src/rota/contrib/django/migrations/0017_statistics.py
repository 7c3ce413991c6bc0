"""Rota's migration 0017."""

from rota.contrib.django.operations import migration

Migration = migration(17, after="0016_failures")
