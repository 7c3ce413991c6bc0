"""Restarts the long-running children of a program. Start with `supervisor`."""
