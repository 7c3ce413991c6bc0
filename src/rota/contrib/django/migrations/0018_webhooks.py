"""Rota's migration 0018."""

from rota.contrib.django.operations import migration

Migration = migration(18, after="0017_statistics")
