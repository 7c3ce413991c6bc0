"""Rota's migration 0101."""

from rota.contrib.django.operations import migration

Migration = migration(101, after="0100_settings_digest")
