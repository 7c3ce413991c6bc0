"""Rota's migration 0053."""

from rota.contrib.django.operations import migration

Migration = migration(53, after="0052_inherited_tenants")
