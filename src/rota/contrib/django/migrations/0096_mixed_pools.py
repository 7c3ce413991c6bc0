"""Rota's migration 0096."""

from rota.contrib.django.operations import migration

Migration = migration(96, after="0095_id_skew")
