"""Rota's migration 0105."""

from rota.contrib.django.operations import migration

Migration = migration(105, after="0104_deleted_versions")
