"""Rota's migration 0025."""

from rota.contrib.django.operations import migration

Migration = migration(25, after="0024_demand")
