"""Rota's migration 0075."""

from rota.contrib.django.operations import migration

Migration = migration(75, after="0074_message_order")
