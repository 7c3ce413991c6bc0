"""Rota's migration 0031."""

from rota.contrib.django.operations import migration

Migration = migration(31, after="0030_follow_up_parents")
