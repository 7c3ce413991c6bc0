"""Rota's migration 0110."""

from rota.contrib.django.operations import migration

Migration = migration(110, after="0109_safe_defaults")
