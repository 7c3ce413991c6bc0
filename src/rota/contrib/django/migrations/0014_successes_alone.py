"""Rota's migration 0014."""

from rota.contrib.django.operations import migration

Migration = migration(14, after="0013_retention")
