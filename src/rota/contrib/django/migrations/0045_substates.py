"""Rota's migration 0045."""

from rota.contrib.django.operations import migration

Migration = migration(45, after="0044_untotalled_errors")
