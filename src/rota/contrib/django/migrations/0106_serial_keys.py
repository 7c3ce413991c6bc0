"""Rota's migration 0106."""

from rota.contrib.django.operations import migration

Migration = migration(106, after="0105_placeholders")
