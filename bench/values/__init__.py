"""The benchmark of what it costs to send a value: as an argument, as a step's result and as a job's result."""
