"""Rota's migration 0080."""

from rota.contrib.django.operations import migration

Migration = migration(80, after="0079_queue_claims")
