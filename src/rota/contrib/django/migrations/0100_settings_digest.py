"""Rota's migration 0100."""

from rota.contrib.django.operations import migration

Migration = migration(100, after="0099_old_rows")
