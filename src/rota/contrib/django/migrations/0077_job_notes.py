"""Rota's migration 0077."""

from rota.contrib.django.operations import migration

Migration = migration(77, after="0076_previous_release")
