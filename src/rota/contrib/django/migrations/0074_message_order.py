"""Rota's migration 0074."""

from rota.contrib.django.operations import migration

Migration = migration(74, after="0073_copies")
