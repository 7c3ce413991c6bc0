-- Admits the jobs whose order key and limit key let them start. The rules are in the function admit.
-- Parameters: $1 now timestamptz or null.
-- Rows: one: kinds text[] (of each admitted job; null: none), expires boolean (expire.sql has
--   work), due_s float8 (until there is work, as of the start of this statement; null: there is none), waited_s
--   float8 (since the earliest start time of an admitted job).
-- Locks: an advisory lock, without waiting; the jobs, SKIP LOCKED.
-- Index: open_jobs_unexamined, open_jobs_order_key, open_jobs_limit_key, open_jobs_expiry, those of key_holds.
WITH due AS MATERIALIZED (
    SELECT :conditions_due_s(coalesce($1::timestamptz, now())) AS due_s
)
SELECT admitted.kinds,
       (SELECT true FROM :"schema".open_jobs AS o
        WHERE due.due_s <= 0 AND o.started_at IS NULL AND o.expires_at BETWEEN
              coalesce((SELECT c.due_at FROM :"schema".key_cursor('', 'all', now()) AS c), '-infinity') AND coalesce($1, now())
        ORDER BY o.expires_at LIMIT 1) AS expires,
       due.due_s, date_part('epoch', coalesce($1, now())) - date_part('epoch', admitted.due_at) AS waited_s
FROM due LEFT JOIN LATERAL (SELECT * FROM :"schema".admit($1, true) WHERE due.due_s <= 0 OFFSET 0) AS admitted ON true
