"""Rota's migration 0023."""

from rota.contrib.django.operations import migration

Migration = migration(23, after="0022_timeouts")
