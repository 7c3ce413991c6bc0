"""Stops a try at its time limit. Start reading at `try_timeout`."""
