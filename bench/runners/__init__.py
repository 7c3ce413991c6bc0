"""Benchmarks of the gateway and runners: latency, argv checks and reconnect storms. Start with `main.py`."""
