-- Records that a running job waits for the result of another, and checks that a wait without a timeout can end. The record
-- is needed for such a wait of a job with a serial key, or if the other job shares its tenant_limit by inheritance. If all
-- running jobs of the tenant wait like that, claim_limited_jobs starts one of the awaited jobs beyond the limit.
-- Parameters: $1 the running job uuid, $2 the awaited job uuid, $3 whether the wait has a timeout.
-- Rows: one: cycle text (why the wait could never end; null: it can).
-- Locks: the running job, if its wait is recorded; the advisory lock of key_cycle.
-- Index: open_jobs_pkey, open_jobs_serial_key.
WITH recorded AS (
    UPDATE :"schema".open_jobs AS j
    SET awaited_results = ARRAY(SELECT o.id FROM :"schema".open_jobs AS o WHERE o.id = ANY (j.awaited_results || $2::uuid))
    WHERE j.id = $1::uuid AND EXISTS (
        SELECT FROM :"schema".open_jobs AS o
        WHERE o.id = $2::uuid AND (j.serial_key IS NOT NULL AND NOT $3::boolean
                                   OR j.counted AND o.tenant_from IS NOT NULL AND o.kind = j.kind AND o.tenant = j.tenant))
    RETURNING j.id
)
SELECT CASE WHEN NOT $3 THEN :"schema".key_cycle($1, ARRAY[$2], now()) END AS cycle
FROM (SELECT count(*) FROM recorded) AS after_update
