"""Rota's migration 0093."""

from rota.contrib.django.operations import migration

Migration = migration(93, after="0092_reruns")
