"""Rota's migration 0047."""

from rota.contrib.django.operations import migration

Migration = migration(47, after="0046_limit_overrides")
