"""Rota's migration 0013."""

from rota.contrib.django.operations import migration

Migration = migration(13, after="0012_successes")
