"""Rota's migration 0087."""

from rota.contrib.django.operations import migration

Migration = migration(87, after="0086_machine_health")
