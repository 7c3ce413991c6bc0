"""Rota's migration 0028."""

from rota.contrib.django.operations import migration

Migration = migration(28, after="0027_crashes")
