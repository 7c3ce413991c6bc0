"""Rota's migration 0011."""

from rota.contrib.django.operations import migration

Migration = migration(11, after="0010_facts")
