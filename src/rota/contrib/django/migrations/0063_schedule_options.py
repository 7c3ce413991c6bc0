"""Rota's migration 0063."""

from rota.contrib.django.operations import migration

Migration = migration(63, after="0062_key_operations")
