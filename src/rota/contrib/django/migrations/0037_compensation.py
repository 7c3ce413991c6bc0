"""Rota's migration 0037."""

from rota.contrib.django.operations import migration

Migration = migration(37, after="0036_wakes")
