"""Rota's migration 0008."""

from rota.contrib.django.operations import migration

Migration = migration(8, after="0007_runners")
