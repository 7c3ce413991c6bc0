-- Finds the priority of the job that claim.sql would take next, for each kind.
-- Parameters: $1 kinds text[]. The claim cursors, as in claim.sql: $2 positions jsonb, $3 priorities integer[],
--   $4 run_afters timestamptz[], $5 ids uuid[], $6 ages float8[]. Then $7 now timestamptz or null.
--   Last, as in may_claim: $8 the worker's queues text[] and $9 its guest kinds text[] (both null: any job).
-- Rows: kind and priority, for the kinds with a due job. Jobs of paused tenants do not count.
-- Locks: none.
-- Index: open_jobs_next.
SELECT *
FROM (SELECT k.kind, :first_priority($2::jsonb -> k.kind, $3, $4, $5, $6, $8, $9, coalesce($7::timestamptz, now()))
      FROM coalesce($7::timestamptz, now()) AS clock(now),
           unnest($1::text[], :served_spans($1, $8, $9, clock.now, clock.now)) AS k(kind, span)
      OFFSET 0) AS head(kind, priority)
WHERE head.priority IS NOT NULL
