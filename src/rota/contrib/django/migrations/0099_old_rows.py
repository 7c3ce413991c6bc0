"""Rota's migration 0099."""

from rota.contrib.django.operations import migration

Migration = migration(99, after="0098_last_release")
