"""Rota's migration 0004."""

from rota.contrib.django.operations import migration

Migration = migration(4, after="0003_tries")
