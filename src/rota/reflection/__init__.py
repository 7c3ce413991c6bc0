"""Inspects functions, and defers imports until a name is used."""
