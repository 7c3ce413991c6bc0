-- Takes or renews entries of beat_schedule. A worker leaves alone those that another process holds.
-- Parameters: $1 names text[], $2 tasks text[], $3 holder uuid, $4 seconds float8, $5 the holder is a worker boolean.
-- Rows: the entries that it holds.
-- Locks: the rows, in key order.
-- Index: celery_schedules_pkey.
INSERT INTO :"schema".celery_schedules AS s (name, task, holder, held_until)
SELECT e.name, e.task, $3::uuid, now() + make_interval(secs => $4::float8)
FROM unnest($1::text[], $2::text[]) AS e(name, task) LEFT JOIN :"schema".celery_schedules AS o USING (name, task)
WHERE ($5::boolean AND o.holder <> $3 AND o.held_until > now()) IS NOT TRUE
ORDER BY e.name, e.task
ON CONFLICT (name, task) DO UPDATE SET holder = excluded.holder, held_until = excluded.held_until
WHERE NOT ($5 AND s.holder <> $3 AND s.held_until > now())
RETURNING s.name, s.task, s.last_run_at, s.next_run, s.ran_in_worker
