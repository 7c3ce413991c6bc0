"""Runs the calls of chunk tasks in a worker. Start reading at `chunk_executor`."""
