-- Registers a worker as idle for these kinds. An enqueue sends a NOTIFY only while some worker is registered.
-- Parameters: $1 holder text, $2 kinds text[], $3 duration in seconds float8 (the worker renews it before then).
--   As in the table: $4 queues text[], $5 no_slot text[], $6 has_jobs boolean, $7 listens boolean.
-- Rows: one: workers bigint, the number of registered workers including this one.
-- Locks: the holder's own row.
-- Index: waiting_pkey.
INSERT INTO :"schema".waiting AS w (holder, kinds, until, queues, no_slot, has_jobs, listens)
VALUES ($1, $2::text[], now() + make_interval(secs => $3), $4::text[], $5::text[], $6, $7)
ON CONFLICT (holder) DO UPDATE
SET kinds = EXCLUDED.kinds, until = EXCLUDED.until, queues = EXCLUDED.queues, no_slot = EXCLUDED.no_slot,
    has_jobs = EXCLUDED.has_jobs
RETURNING (SELECT 1 + count(*) FROM :"schema".waiting AS other WHERE other.holder <> $1 AND other.until > now())
    AS workers
