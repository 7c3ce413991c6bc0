-- Refills a worker's slots in one commit: ends its successful jobs, and claims the next ones.
-- With requests, it fills them one after another until no place is left. Without, it claims by queue: the order is then
-- highest priority, position in $queues, earliest run_after, oldest id, and only the jobs that name a queue are seen.
-- A claim by queue also does the work of record_start.sql, because Celery's tasks go straight to child processes. Other
-- jobs, and one that has lost a lease, may have to wait in the worker for a job that then crashes it.
-- It uses no claim cursors. Most of its time goes into starting its plan, so every further part has a cost.
-- Parameters: those of refill_only.sql. As in claim_shared.sql: $arrivals_s, $success_ids and $success_results.
-- Rows: the claimed jobs, unordered, each with whether its start is recorded and a null after its columns. One further
--   row has only that last column: a JSON array of the arrivals and the ended jobs.
-- Locks: the claimed and the ended rows, FOR UPDATE SKIP LOCKED.
-- Index: open_jobs_next or open_jobs_queue_next to find the jobs, open_jobs_pkey to update them.
WITH arrived AS MATERIALIZED (SELECT * FROM :"schema".arrivals($arrivals_s))
SELECT *
FROM (SELECT :claimed_columns, j.start_claim IS NOT NULL
      FROM :"schema".refill_slots($queues, $guests, $kinds::text::text[], $group_starts, $lease_s, $max_tries, $at_most_once,
                            $request_kinds, $request_free, $request_lowest, $places, $holder, $number,
                            (SELECT priority FROM arrived), :program) AS j) AS job
FULL JOIN (SELECT json_build_array(:arrived_and_ended)::text) AS summary ON false
