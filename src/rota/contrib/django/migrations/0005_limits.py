"""Rota's migration 0005."""

from rota.contrib.django.operations import migration

Migration = migration(5, after="0004_servers")
