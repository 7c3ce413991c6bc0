"""Rota's migration 0050."""

from rota.contrib.django.operations import migration

Migration = migration(50, after="0049_key_admission")
