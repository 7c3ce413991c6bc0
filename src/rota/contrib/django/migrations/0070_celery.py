"""Rota's migration 0070."""

from rota.contrib.django.operations import migration

Migration = migration(70, after="0069_adapters")
