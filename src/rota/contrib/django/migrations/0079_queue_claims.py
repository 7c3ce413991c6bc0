"""Rota's migration 0079."""

from rota.contrib.django.operations import migration

Migration = migration(79, after="0078_message_notes")
