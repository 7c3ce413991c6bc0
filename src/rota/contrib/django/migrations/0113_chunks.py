"""Rota's migration 0113."""

from rota.contrib.django.operations import migration

Migration = migration(113, after="0112_session_moves")
