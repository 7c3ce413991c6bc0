"""Rota's migration 0056."""

from rota.contrib.django.operations import migration

Migration = migration(56, after="0055_job_options")
