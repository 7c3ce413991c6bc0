"""Rota's migration 0048."""

from rota.contrib.django.operations import migration

Migration = migration(48, after="0047_webhook_backoff")
