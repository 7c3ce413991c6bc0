"""Rota's migration 0095."""

from rota.contrib.django.operations import migration

Migration = migration(95, after="0094_deleted_jobs")
