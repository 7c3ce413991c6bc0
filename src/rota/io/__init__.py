"""Effects that all parts of Rota share: clocks, logging, tracing, the terminal, scratch folders and asyncio helpers.

The subpackages are `logs`, `net` (HTTP and WebSocket), `postgres` and `process`.
"""
