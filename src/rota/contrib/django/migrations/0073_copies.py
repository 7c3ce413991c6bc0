"""Rota's migration 0073."""

from rota.contrib.django.operations import migration

Migration = migration(73, after="0072_two_phase")
