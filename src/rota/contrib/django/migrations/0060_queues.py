"""Rota's migration 0060."""

from rota.contrib.django.operations import migration

Migration = migration(60, after="0059_duplicates")
