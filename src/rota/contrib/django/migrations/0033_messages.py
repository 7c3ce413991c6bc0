"""Rota's migration 0033."""

from rota.contrib.django.operations import migration

Migration = migration(33, after="0032_step_order")
