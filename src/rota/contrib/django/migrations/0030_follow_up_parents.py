"""Rota's migration 0030."""

from rota.contrib.django.operations import migration

Migration = migration(30, after="0029_other_tenants")
