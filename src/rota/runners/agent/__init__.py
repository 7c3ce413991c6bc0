"""The runner: the process that connects to a gateway and executes media sessions.

This package is its pure state machine; start at `machine` and `events`. The effects are in `io`.
"""
