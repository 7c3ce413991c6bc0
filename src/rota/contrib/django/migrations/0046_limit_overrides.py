"""Rota's migration 0046."""

from rota.contrib.django.operations import migration

Migration = migration(46, after="0045_substates")
