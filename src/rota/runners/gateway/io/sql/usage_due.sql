-- Returns ended runner jobs whose usage is not recorded yet.
-- Parameters: $1 limit integer.
-- Rows: id, org_id, target, job_type, units, outcome, failure_class, price, ran (see `RunnerJob.ran`).
-- Locks: none.
-- Index: runner_jobs_unrecorded, ended_jobs_pkey.
SELECT e.id, e.tenant AS org_id, e.place AS target, e.kind AS job_type, r.units::text AS units, e.state AS outcome,
       r.failure_class, r.price, r.accepted_at IS NOT NULL OR r.ran_before OR e.state = 'done' AS ran
FROM :"schema".runner_jobs AS r
JOIN :"schema".ended_jobs AS e ON e.id = r.job_id
WHERE NOT r.usage_recorded
ORDER BY r.job_id
LIMIT $1
