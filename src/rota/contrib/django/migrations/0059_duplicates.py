"""Rota's migration 0059."""

from rota.contrib.django.operations import migration

Migration = migration(59, after="0058_dependents_index")
