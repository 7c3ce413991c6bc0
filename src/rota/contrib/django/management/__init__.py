"""Rota's Django management commands."""
