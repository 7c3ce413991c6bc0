-- Finds the session for which a worker's job waits: its own, or else one of the same task and tenant.
-- Parameters: $1 job uuid, $2 its task text, $3 its tenant text or null.
-- Rows: at most one: id, is_own boolean.
-- Locks: none.
-- Index: those of the view session_callers.
SELECT j.job_id AS id, j.caller_id = $1 AS is_own FROM :"schema".session_callers AS j
WHERE j.state <> 'leased' AND j.task = $2 AND j.caller_tenant = coalesce($3::text, '')
  AND (j.caller_id = $1 OR j.state = 'queued' AND j.is_for_tenant)
ORDER BY 2 DESC, 1 LIMIT 1
