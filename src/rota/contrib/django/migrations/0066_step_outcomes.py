"""Rota's migration 0066."""

from rota.contrib.django.operations import migration

Migration = migration(66, after="0065_idle_runs")
