"""Rota's migration 0072."""

from rota.contrib.django.operations import migration

Migration = migration(72, after="0071_pending_successes")
