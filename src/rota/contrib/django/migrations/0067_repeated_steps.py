"""Rota's migration 0067."""

from rota.contrib.django.operations import migration

Migration = migration(67, after="0066_step_outcomes")
