"""The benchmark of chunk tasks, which handle many jobs in one call."""
