-- Records that a running job compensates, and returns why it was cancelled, if it was. It is fenced by epoch. The job
-- gives up its queued-scope key, as in record_steps.sql. A cancellation that came before the record counts as a
-- request too, so that the job begins no step while its worker is about to stop it.
-- Parameters: $1 job id uuid, $2 epoch bigint, $3 holder text (null: any holder),
--   $4 boolean: whether the task handles another error. Once the job is cancelled, that is not taken back.
-- Rows: reason text, if the lease is valid. It is null without a request.
-- Locks: the job, only the first time and when $4 changes. The update then returns the row as a concurrent cancel.sql has left it.
-- Index: open_jobs_pkey.
WITH marked AS (
    UPDATE :"schema".open_jobs AS j
    SET compensates = true,
        compensation_reason = CASE WHEN j.compensates THEN j.compensation_reason
                                   WHEN j.cancel_asked_at IS NOT NULL THEN j.last_error END,
        handles_error = $4::boolean OR (j.handles_error IS TRUE AND j.compensation_asked_at IS NOT NULL),
        dedupe_key = CASE WHEN j.dedupe_scope <> 'queued' THEN j.dedupe_key END,
        dedupe_scope = nullif(j.dedupe_scope, 'queued')
    WHERE j.id = $1::uuid AND j.lease_epoch = $2::bigint AND :unindexed(j.state) = 'leased'
      AND j.leased_by = coalesce($3::text, j.leased_by) AND (j.compensates IS NULL OR j.handles_error IS DISTINCT FROM $4)
    RETURNING j.compensation_reason
)
SELECT marked.compensation_reason AS reason FROM marked
UNION ALL
SELECT o.compensation_reason FROM :"schema".open_jobs AS o
WHERE o.id = $1 AND o.lease_epoch = $2 AND :unindexed(o.state) = 'leased' AND o.leased_by = coalesce($3, o.leased_by)
  AND NOT EXISTS (SELECT FROM marked)
