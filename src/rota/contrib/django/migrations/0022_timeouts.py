"""Rota's migration 0022."""

from rota.contrib.django.operations import migration

Migration = migration(22, after="0021_credits")
