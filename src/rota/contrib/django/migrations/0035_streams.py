"""Rota's migration 0035."""

from rota.contrib.django.operations import migration

Migration = migration(35, after="0034_step_progress")
