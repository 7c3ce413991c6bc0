"""The client's I/O. `backend` is the entry point, and `adapters` runs statements on the caller's own connection."""
