"""Celery's remote control: revoking, purging and inspecting."""
