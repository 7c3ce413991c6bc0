"""The queue in PostgreSQL. Start with `store`, then read the statements under `sql/`, which contain the rules."""
