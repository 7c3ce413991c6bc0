"""Rota's migration 0024."""

from rota.contrib.django.operations import migration

Migration = migration(24, after="0023_oldest_program")
