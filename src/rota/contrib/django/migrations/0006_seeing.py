"""Rota's migration 0006."""

from rota.contrib.django.operations import migration

Migration = migration(6, after="0005_limits")
