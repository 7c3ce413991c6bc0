"""Benchmarks of the exec server: scheduling, running commands and streaming data. Start with `main.py`."""
