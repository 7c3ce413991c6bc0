"""Rota's migration 0055."""

from rota.contrib.django.operations import migration

Migration = migration(55, after="0054_charts_and_scalers")
