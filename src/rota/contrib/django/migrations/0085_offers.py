"""Rota's migration 0085."""

from rota.contrib.django.operations import migration

Migration = migration(85, after="0084_delayed_index")
