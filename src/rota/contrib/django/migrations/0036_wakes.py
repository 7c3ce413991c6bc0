"""Rota's migration 0036."""

from rota.contrib.django.operations import migration

Migration = migration(36, after="0035_streams")
