-- Lists the exec servers on which a job's calls of a service have failed.
-- Parameters: $1 service text, $2 work text.
-- Rows: the latest 100: machine, call.
-- Locks: none.
-- Index: machine_failures_pkey.
SELECT machine, call FROM :"schema".machine_failures
WHERE work = $2 AND pool = 'exec' AND service = $1 ORDER BY failed_at DESC LIMIT 100
