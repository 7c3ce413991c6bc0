"""Rota's migration 0062."""

from rota.contrib.django.operations import migration

Migration = migration(62, after="0061_admission_rules")
