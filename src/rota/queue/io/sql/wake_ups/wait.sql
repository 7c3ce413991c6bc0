-- Registers a worker as idle for these kinds. An enqueue sends a NOTIFY only while some worker is registered.
-- Parameters: $holder text, $kinds text[], $seconds float8 (the duration; the worker renews it before then).
--   As in the table: $queues text[], $no_slot text[], $has_jobs boolean, $listens boolean.
-- Rows: one: workers bigint, the number of registered workers including this one.
-- Locks: the holder's own row.
-- Index: waiting_pkey.
INSERT INTO :"schema".waiting AS w (holder, kinds, until, queues, no_slot, has_jobs, listens)
VALUES ($holder, $kinds::text[], now() + make_interval(secs => $seconds),
        $queues::text[], $no_slot::text[], $has_jobs, $listens)
ON CONFLICT (holder) DO UPDATE
SET kinds = EXCLUDED.kinds, until = EXCLUDED.until, queues = EXCLUDED.queues, no_slot = EXCLUDED.no_slot,
    has_jobs = EXCLUDED.has_jobs
RETURNING (SELECT 1 + count(*) FROM :"schema".waiting AS other WHERE other.holder <> $holder AND other.until > now())
    AS workers
