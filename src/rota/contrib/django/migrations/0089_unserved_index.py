"""Rota's migration 0089."""

from rota.contrib.django.operations import migration

Migration = migration(89, after="0088_unserved_sessions")
