"""Rota's migration 0071."""

from rota.contrib.django.operations import migration

Migration = migration(71, after="0070_celery")
