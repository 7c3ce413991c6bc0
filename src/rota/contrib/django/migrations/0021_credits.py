"""Rota's migration 0021."""

from rota.contrib.django.operations import migration

Migration = migration(21, after="0020_bulk_actions")
