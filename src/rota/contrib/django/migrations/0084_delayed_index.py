"""Rota's migration 0084."""

from rota.contrib.django.operations import migration

Migration = migration(84, after="0083_grace_and_placement")
