"""Parses and formats text and bytes: connection strings, durations, sizes, JSON and frames. Pure."""
