"""Runs handlers as coroutines, in threads and in child processes. Start reading at `executor`, then `job_run`."""
