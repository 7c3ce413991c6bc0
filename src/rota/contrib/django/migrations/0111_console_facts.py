"""Rota's migration 0111."""

from rota.contrib.django.operations import migration

Migration = migration(111, after="0110_safe_defaults_rows")
