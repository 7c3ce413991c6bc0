"""Rota's migration 0026."""

from rota.contrib.django.operations import migration

Migration = migration(26, after="0025_steps")
