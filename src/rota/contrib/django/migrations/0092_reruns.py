"""Rota's migration 0092."""

from rota.contrib.django.operations import migration

Migration = migration(92, after="0091_run_times")
