"""Rota's migration 0068."""

from rota.contrib.django.operations import migration

Migration = migration(68, after="0067_repeated_steps")
