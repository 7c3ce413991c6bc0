"""Runs work on untrusted machines (runners) that connect to a gateway.

This package holds the wire protocol that all parties share; start with `messages`. The parties are `gateway`, `agent`
(the runner itself) and `client` (the engine, which opens sessions). See docs/protocol/runners.md.
"""
