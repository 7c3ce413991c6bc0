"""Inspects functions, and creates attributes on first use."""
