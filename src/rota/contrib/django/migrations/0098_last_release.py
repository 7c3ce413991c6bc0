"""Rota's migration 0098."""

from rota.contrib.django.operations import migration

Migration = migration(98, after="0097_unknown_tasks")
