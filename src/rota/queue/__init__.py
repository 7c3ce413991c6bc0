"""The job queue.

The modules at this level are its pure model: start with `job` and `kind`. `io` is the PostgreSQL store, and `memory`
the same store for tests. `client` is what applications use, `monitor` what operators use, and `payloads` converts
payloads to and from JSON.
"""
