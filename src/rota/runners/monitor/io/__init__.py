"""Collects the data for runner diagnostics from the database and the gateways. See `status`."""
