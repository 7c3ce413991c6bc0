"""One small application for each system, written with its public API.

A program runs in the environment of its system, so it imports nothing else from the benchmarks than `job.py`. Its jobs
take a number and a size:

- `chain` runs `size` steps, one after the other.
- `waiter` runs one step and waits for a signal. It then records `RESUMED` under the number that the signal carries.

Its functions are:

- `fill(kind, jobs, size)` creates the tables and adds the jobs 0 to `jobs - 1`.
- `work()` runs a worker.
- `sender()` returns a function that sends the signal to the job with a given number.
"""
