"""Rota's migration 0081."""

from rota.contrib.django.operations import migration

Migration = migration(81, after="0080_celery_worker")
