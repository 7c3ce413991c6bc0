"""The benchmark of a task's own code, beside the same code in a script."""
