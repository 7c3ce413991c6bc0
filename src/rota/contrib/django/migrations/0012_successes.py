"""Rota's migration 0012."""

from rota.contrib.django.operations import migration

Migration = migration(12, after="0011_one_by_one")
