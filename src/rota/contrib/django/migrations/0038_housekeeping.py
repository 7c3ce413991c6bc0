"""Rota's migration 0038."""

from rota.contrib.django.operations import migration

Migration = migration(38, after="0037_compensation")
