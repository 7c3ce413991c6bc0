"""What an application does with the queue: enqueue jobs, add batches, wait for results. Start with `io.backend`."""
