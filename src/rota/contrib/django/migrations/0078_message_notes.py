"""Rota's migration 0078."""

from rota.contrib.django.operations import migration

Migration = migration(78, after="0077_job_notes")
