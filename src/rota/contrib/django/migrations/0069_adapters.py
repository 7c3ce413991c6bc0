"""Rota's migration 0069."""

from rota.contrib.django.operations import migration

Migration = migration(69, after="0068_workspace_manifests")
