"""Checks and encodes the arguments of enqueues, signals and other calls, before anything is sent."""
