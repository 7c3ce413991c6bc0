"""Decides how a worker treats the jobs of a crash or an outage."""
