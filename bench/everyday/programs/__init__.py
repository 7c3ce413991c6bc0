"""One small application for each system, written as its tutorial would have it.

A program runs in the environment of its system, so it imports nothing else from the benchmarks than `job.py`. It has
one job type, whose handler passes the job's number to `job.run` or `job.arun`, and these functions:

- `setup()` creates the system's tables. A program on Redis has none.
- `enqueue(number)` adds one job and blocks until it is stored.
- `fill(count)` adds the jobs 0 to `count - 1`. Without it, they are added one by one.
- `work()` runs the worker, if the system has no command for that.

`celery_tasks` and `rota_tasks` have the 40 tasks of `tasks.py` instead, and both run in Rota's environment.
"""
