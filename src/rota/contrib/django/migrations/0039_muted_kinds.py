"""Rota's migration 0039."""

from rota.contrib.django.operations import migration

Migration = migration(39, after="0038_housekeeping")
