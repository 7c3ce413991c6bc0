"""Rota's migration 0091."""

from rota.contrib.django.operations import migration

Migration = migration(91, after="0090_celery_bindings")
