"""Reads and writes the stored retention periods."""
