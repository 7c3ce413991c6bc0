"""Rota's migration 0019."""

from rota.contrib.django.operations import migration

Migration = migration(19, after="0018_webhooks")
