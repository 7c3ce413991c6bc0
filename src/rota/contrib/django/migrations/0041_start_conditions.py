"""Rota's migration 0041."""

from rota.contrib.django.operations import migration

Migration = migration(41, after="0040_lease_generations")
