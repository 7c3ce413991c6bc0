"""Runs the steps of a handler, and writes their records."""
