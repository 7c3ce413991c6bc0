"""Rota's migration 0010."""

from rota.contrib.django.operations import migration

Migration = migration(10, after="0009_organisations")
