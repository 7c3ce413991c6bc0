"""Rota's migration 0094."""

from rota.contrib.django.operations import migration

Migration = migration(94, after="0093_replace_key_index")
