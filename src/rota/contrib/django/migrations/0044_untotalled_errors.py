"""Rota's migration 0044."""

from rota.contrib.django.operations import migration

Migration = migration(44, after="0043_error_totals")
