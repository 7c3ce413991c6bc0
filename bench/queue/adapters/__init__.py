"""The systems that the queue benchmark measures, with one adapter module per system or configuration.

An adapter runs in separate processes (see `host.py`). It defines those of these names that its workloads need:

    setup(dsn)
        Installs the schema in an empty database.
    open(dsn), close(client)
        Open and close a producer's client.
    enqueue_one(client, number, sent_at)
        Enqueues one job and commits. `number` and `sent_at` go into the payload.
    bulks
        Maps the name of a bulk enqueue method to `prepare(client, count)`, which returns the coroutine function
        to time. The jobs must be committed when that function returns.
    worker(dsn, meter)
        Runs jobs until SIGTERM. It calls `meter.started()` when a job starts, and
        `meter.waited(number, seconds)` if the payload has a `sent_at` time.
    PENDING
        SQL that returns whether any due job is not yet durably finished. It must not scan whole tables.
    DONE
        SQL that counts finished jobs. Omit it if the system does not keep them.
    HISTORY
        Optional. Maps "finished" and "future" to SQL that inserts $1 such jobs.

The adapter of a Node peer has only the SQL, `OPTIONS`, and `NODE`, the name of its script in `node/`. A Python peer's
package is imported inside functions, because the benchmark process reads the SQL from an environment in which that
package is not installed.
"""
