-- Admits the jobs whose order key and limit key let them start. The rules are in the function admit.
-- Parameters: $1 now timestamptz or null.
-- Rows: one: kinds text[] (of each admitted job; null: another worker is admitting), expires boolean (expire.sql has
--   work), due_s float8 (until there is work, as of the start of this statement; null: there is none), waited_s
--   float8 (since the earliest start time of an admitted job).
-- Locks: an advisory lock, without waiting; the jobs, SKIP LOCKED.
-- Index: open_jobs_unexamined, open_jobs_order_key, open_jobs_limit_key, open_jobs_expiry, those of key_holds.
SELECT a.kinds, a.expires, date_part('epoch', a.work_at) - clock AS due_s, clock - date_part('epoch', a.due_at) AS waited_s
FROM :"schema".admit($1::timestamptz, true) AS a CROSS JOIN date_part('epoch', coalesce($1, now())) AS clock
