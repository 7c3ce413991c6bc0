"""Rota's migration 0016."""

from rota.contrib.django.operations import migration

Migration = migration(16, after="0015_key_order")
