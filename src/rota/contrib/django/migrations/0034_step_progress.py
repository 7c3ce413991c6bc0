"""Rota's migration 0034."""

from rota.contrib.django.operations import migration

Migration = migration(34, after="0033_messages")
