"""Converts payloads and results to and from JSON. Start with `codec`; `round_trip` checks that nothing is lost."""
