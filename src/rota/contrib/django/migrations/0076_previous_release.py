"""Rota's migration 0076."""

from rota.contrib.django.operations import migration

Migration = migration(76, after="0075_schema_source")
