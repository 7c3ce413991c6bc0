"""Benchmarks of the job queue against raw SQL and other queues on the same server. Start with `main.py`."""
