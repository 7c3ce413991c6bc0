"""Rota's migration 0107."""

from rota.contrib.django.operations import migration

Migration = migration(107, after="0106_serial_keys")
