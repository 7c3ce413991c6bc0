"""Rota's migration 0003."""

from rota.contrib.django.operations import migration

Migration = migration(3, after="0002_flow")
