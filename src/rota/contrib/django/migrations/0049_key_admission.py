"""Rota's migration 0049."""

from rota.contrib.django.operations import migration

Migration = migration(49, after="0048_limited_claims")
