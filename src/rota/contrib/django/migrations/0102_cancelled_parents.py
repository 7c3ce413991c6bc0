"""Rota's migration 0102."""

from rota.contrib.django.operations import migration

Migration = migration(102, after="0101_rejected_values")
