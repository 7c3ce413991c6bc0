"""Rota's migration 0065."""

from rota.contrib.django.operations import migration

Migration = migration(65, after="0064_delivery")
