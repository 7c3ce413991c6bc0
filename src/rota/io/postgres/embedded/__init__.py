"""A PostgreSQL server that Rota runs from a folder, for development and tests. Start with `server`."""
