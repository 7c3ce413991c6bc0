"""Rota's migration 0009."""

from rota.contrib.django.operations import migration

Migration = migration(9, after="0008_ends")
