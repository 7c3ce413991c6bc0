"""Rota's migration 0020."""

from rota.contrib.django.operations import migration

Migration = migration(20, after="0019_accounts")
