"""Rota's migration 0108."""

from rota.contrib.django.operations import migration

Migration = migration(108, after="0107_serial_key_index")
