"""Rota's migration 0103."""

from rota.contrib.django.operations import migration

Migration = migration(103, after="0102_cancelled_parents")
