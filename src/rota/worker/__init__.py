"""The worker process, which claims jobs, runs their handlers and records the outcomes.

The modules here are pure: `capacity` decides what to claim, and `transitions` what happens to a job after its run.
Start reading at `io/worker.py`, which connects all parts.
"""
