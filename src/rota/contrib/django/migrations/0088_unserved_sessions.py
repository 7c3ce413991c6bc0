"""Rota's migration 0088."""

from rota.contrib.django.operations import migration

Migration = migration(88, after="0087_connected_runners")
