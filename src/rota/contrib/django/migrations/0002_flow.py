"""Rota's migration 0002."""

from rota.contrib.django.operations import migration

Migration = migration(2, after="0001_jobs")
