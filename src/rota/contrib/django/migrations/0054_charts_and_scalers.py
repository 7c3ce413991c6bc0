"""Rota's migration 0054."""

from rota.contrib.django.operations import migration

Migration = migration(54, after="0053_step_notes")
