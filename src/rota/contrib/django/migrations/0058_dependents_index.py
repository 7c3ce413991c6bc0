"""Rota's migration 0058."""

from rota.contrib.django.operations import migration

Migration = migration(58, after="0057_admission_cost")
