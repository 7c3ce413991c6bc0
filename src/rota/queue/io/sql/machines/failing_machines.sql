-- Lists the machines that have had no success since their last failure.
-- Parameters: $1 now timestamptz or null.
-- Rows: at most 1,000, the resting ones first: the fields of FailingMachine.
-- Locks: none.
-- Index: none; the table is small.
SELECT pool, service, machine, last_error, resting_since, only_tenant,
       (trial_at <= coalesce($1::timestamptz, now())) IS TRUE AS is_trial_due,
       (refused_at = failed_at) IS TRUE AS has_refused
FROM :"schema".failing_machines ORDER BY resting_since IS NULL, failed_at DESC LIMIT 1000
