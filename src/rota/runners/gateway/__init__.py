"""The gateway (`rota gateway`), which assigns jobs to connected runners and relays ops from engines to them.

`api` defines the HTTP bodies, `core` is the state machine, and `io` connects it to sockets and PostgreSQL. Start with
`core/machine.py`, then `io/main.py`.
"""
