"""Rota's migration 0061."""

from rota.contrib.django.operations import migration

Migration = migration(61, after="0060_queues")
