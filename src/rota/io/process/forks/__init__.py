"""Forks a program that has been imported, if `fork_safety` finds nothing that forks must not share."""
