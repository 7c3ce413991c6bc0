"""The effects of a worker: its claim, poll and completion loops. Start reading at `worker`."""
