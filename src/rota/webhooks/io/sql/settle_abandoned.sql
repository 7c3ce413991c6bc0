-- Marks pending deliveries as failed if their jobs ended without a worker's report, as when a job is cancelled.
-- One call checks one chunk.
-- Parameters: $1 targets uuid[] (ascending), the delivery to start after as $2 target uuid and $3 id uuid, $4 limit
--   integer.
-- Rows: the last delivery that was checked, if the chunk was full: target_id, id.
-- Locks: the changed rows, FOR UPDATE SKIP LOCKED.
-- Index: webhook_event_deliveries_target (for the row comparison, see page_deliveries.sql), and the primary keys.
WITH pending AS MATERIALIZED (
    SELECT found.*
    FROM unnest($1::uuid[]) AS t(id) CROSS JOIN LATERAL (
        SELECT d.id, d.target_id, d.job_id FROM :"schema".webhook_event_deliveries AS d
        WHERE (d.target_id, d.state, d.id)
              > (t.id, 'pending', CASE WHEN t.id = $2 THEN $3::uuid ELSE '00000000-0000-0000-0000-000000000000' END)
          AND (d.target_id, d.state) <= (t.id, 'pending')
        ORDER BY d.target_id, d.state, d.id LIMIT $4
    ) AS found
    WHERE t.id >= $2
    LIMIT $4
), abandoned AS MATERIALIZED (
    SELECT locked.* FROM pending CROSS JOIN LATERAL (
        SELECT d.id FROM :"schema".webhook_event_deliveries AS d
        WHERE d.id = pending.id AND d.job_id = pending.job_id AND :unindexed(d.state) = 'pending'
        FOR NO KEY UPDATE SKIP LOCKED
    ) AS locked
    WHERE (SELECT true FROM :"schema".open_jobs AS o WHERE o.id = pending.job_id) IS NULL
), failed AS (
    UPDATE :"schema".webhook_event_deliveries AS d SET state = 'failed', changed_at = now()
    FROM abandoned WHERE d.id BETWEEN abandoned.id AND abandoned.id
)
SELECT pending.target_id, pending.id FROM pending ORDER BY pending.target_id, pending.id OFFSET $4 - 1
