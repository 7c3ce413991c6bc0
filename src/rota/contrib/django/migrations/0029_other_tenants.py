"""Rota's migration 0029."""

from rota.contrib.django.operations import migration

Migration = migration(29, after="0028_workers_needed")
