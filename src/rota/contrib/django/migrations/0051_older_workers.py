"""Rota's migration 0051."""

from rota.contrib.django.operations import migration

Migration = migration(51, after="0050_schedules")
