"""Exec servers and their client: running declared commands in a limited number of slots.

`server/` is the exec server, and `client/` runs inside a worker or `rota exec`. The modules at this level are shared by
both. Start with `messages` and docs/protocol/slots.md.
"""
