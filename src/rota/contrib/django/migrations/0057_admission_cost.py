"""Rota's migration 0057."""

from rota.contrib.django.operations import migration

Migration = migration(57, after="0056_start_rules")
