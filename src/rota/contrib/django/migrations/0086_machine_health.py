"""Rota's migration 0086."""

from rota.contrib.django.operations import migration

Migration = migration(86, after="0085_offers")
