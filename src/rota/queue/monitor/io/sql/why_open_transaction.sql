-- Finds the open transactions that keep a queued job from starting, because they have enqueued a duplicate or changed it.
-- They hold its advisory lock (see hold_until_commit) or its row. A row that several have locked names none of them.
-- Parameters: $1 id uuid.
-- Rows, the oldest first: pid integer (null for a prepared transaction), application text, open_s float8 (null if this
--   role may not see it).
-- Locks: none.
-- Index: open_jobs_pkey.
SELECT DISTINCT l.pid, a.application_name AS application, date_part('epoch', now() - a.xact_start) AS open_s
FROM :"schema".open_jobs AS o CROSS JOIN pg_locks AS l LEFT JOIN pg_stat_activity AS a ON a.pid = l.pid
WHERE o.id = $1::uuid AND o.state || o.dedupe_scope = 'queuedqueued' AND l.granted
  AND l.pid IS DISTINCT FROM pg_backend_pid()
  AND (l.transactionid = o.xmax
       OR l.locktype = 'advisory' AND l.mode = 'ShareLock' AND l.objsubid = 1
          AND (l.classid::bigint << 32 | l.objid::bigint) = uuid_hash_extended(o.id, 0))
ORDER BY open_s DESC NULLS LAST, l.pid
