"""Thin wrappers of system calls that Python does not offer, or not safely."""
