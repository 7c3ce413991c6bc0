"""Rota's migration 0109."""

from rota.contrib.django.operations import migration

Migration = migration(109, after="0108_recorded_calls")
