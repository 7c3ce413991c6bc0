"""Rota's migration 0007."""

from rota.contrib.django.operations import migration

Migration = migration(7, after="0006_seeing")
