-- Returns the latest signals and messages of a job that did not fit their types.
-- Parameters: $1 id uuid, $2 limit integer, $3 most characters of a value integer (null: no values).
-- Rows, newest first: number, type, name, step, sent_at, reason, value, first_number bigint (of the oldest that is kept).
-- Locks: none.
-- Index: rejected_values_pkey.
SELECT r.number, r.type, r.name, r.step, r.sent_at, r.reason, left(r.value, $3::integer) AS value,
       (SELECT min(kept.number) FROM :"schema".rejected_values AS kept WHERE kept.job_id = $1::uuid) AS first_number
FROM :"schema".rejected_values AS r WHERE r.job_id = $1 ORDER BY r.number DESC LIMIT $2::integer
