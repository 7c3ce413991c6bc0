"""Rota's migration 0090."""

from rota.contrib.django.operations import migration

Migration = migration(90, after="0089_unserved_index")
