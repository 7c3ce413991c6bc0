"""The benchmark of durable steps, beside DBOS and Absurd."""
