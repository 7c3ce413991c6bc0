"""Rota's migration 0104."""

from rota.contrib.django.operations import migration

Migration = migration(104, after="0103_joins_and_races")
