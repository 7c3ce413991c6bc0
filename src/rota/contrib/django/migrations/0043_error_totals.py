"""Rota's migration 0043."""

from rota.contrib.django.operations import migration

Migration = migration(43, after="0042_worker_settings")
