"""Converts payloads and results to and from JSON. Start with `writer` and `plans`."""
