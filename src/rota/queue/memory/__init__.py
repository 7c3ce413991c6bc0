"""The queue in memory: the same rules as the SQL, without a database. Start with `store`."""
