"""Rota's migration 0040."""

from rota.contrib.django.operations import migration

Migration = migration(40, after="0039_muted_kinds")
