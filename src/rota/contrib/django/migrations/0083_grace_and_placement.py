"""Rota's migration 0083."""

from rota.contrib.django.operations import migration

Migration = migration(83, after="0082_missed_turn")
