"""Rota's migration 0064."""

from rota.contrib.django.operations import migration

Migration = migration(64, after="0063_schedule_options")
