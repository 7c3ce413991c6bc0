"""The effects of monitoring: SQL queries (start with `queries`), and the recording of a worker's statistics."""
