"""Rota's migration 0015."""

from rota.contrib.django.operations import migration

Migration = migration(15, after="0014_successes_alone")
