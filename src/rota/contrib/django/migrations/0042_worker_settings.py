"""Rota's migration 0042."""

from rota.contrib.django.operations import migration

Migration = migration(42, after="0041_start_conditions")
