"""The worker process, which claims jobs, runs their handlers and records the outcomes.

`claiming` decides what to claim, and `completions` what happens to a job after its run. Start reading at
`io/worker.py`, which connects all parts.
"""
