-- Refills a worker's slots in one commit: ends its successful jobs, and claims the next ones.
-- With requests, it fills them one after another until no place is left. Without, it claims by queue: the order is then
-- highest priority, position in $1, earliest run_after, oldest id, and only the jobs that name a queue are seen.
-- A claim by queue also does the work of record_start.sql, because Celery's tasks go straight to child processes. Other
-- jobs, and one that has lost a lease, may have to wait in the worker for a job that then crashes it.
-- It uses no claim cursors. Most of its time goes into starting its plan, so every further part has a cost.
-- Parameters: as in may_claim, $1 the worker's queues text[] and $2 its guest kinds text[]. $3 the kinds to claim text
--   (an array literal, which costs the driver nothing per kind). Per group of kinds with equal options: $4 its first
--   position in $3 integer[], $5 lease_s float8[], $6 max_tries integer[], $7 at_most_once boolean[]. Per request:
--   $8 kinds text[], $9 most jobs integer[], $10 lowest priority integer[]. Then $11 places integer, $12 holder text,
--   $13 the number of this claim bigint (see disown.sql), $14 the age of arrivals float8 (null: none), and for
--   succeed_with_claim $15 ids uuid[] and $16 results jsonb[].
-- Rows: the claimed jobs, unordered, each with whether its start is recorded and a null after its columns. One further
--   row has only that last column: a JSON array of the arrivals and the ended jobs.
-- Locks: the claimed and the ended rows, FOR UPDATE SKIP LOCKED.
-- Index: open_jobs_next or open_jobs_queue_next to find the jobs, open_jobs_pkey to update them.
WITH arrived AS MATERIALIZED (SELECT * FROM :"schema".arrivals($14))
SELECT *
FROM (SELECT :claimed_columns, j.start_claim IS NOT NULL
      FROM :"schema".refill($1, $2, $3::text::text[], $4, $5, $6, $7, $8, $9, $10, $11, $12, $13,
                            (SELECT priority FROM arrived)) AS j) AS job
FULL JOIN (SELECT json_build_array(:arrived_and_ended($15, $16, $12))::text) AS summary ON false
