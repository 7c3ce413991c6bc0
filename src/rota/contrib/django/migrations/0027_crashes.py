"""Rota's migration 0027."""

from rota.contrib.django.operations import migration

Migration = migration(27, after="0026_dependencies")
