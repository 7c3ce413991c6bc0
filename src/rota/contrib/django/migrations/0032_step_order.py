"""Rota's migration 0032."""

from rota.contrib.django.operations import migration

Migration = migration(32, after="0031_runner_work")
