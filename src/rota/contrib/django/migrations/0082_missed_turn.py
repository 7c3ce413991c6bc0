"""Rota's migration 0082."""

from rota.contrib.django.operations import migration

Migration = migration(82, after="0081_checked_roles")
