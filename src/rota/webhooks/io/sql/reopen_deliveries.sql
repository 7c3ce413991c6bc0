-- Makes those deliveries pending whose jobs this transaction has retried.
-- Parameters: $1 delivery ids uuid[], $2 the retried jobs uuid[].
-- Rows: none.
-- Locks: the deliveries, in id order.
-- Index: webhook_event_deliveries_pkey.
UPDATE :"schema".webhook_event_deliveries SET state = 'pending', changed_at = now()
WHERE id = ANY (ARRAY(SELECT d.id FROM :"schema".webhook_event_deliveries AS d
                      WHERE d.id = ANY ($1::uuid[]) AND d.job_id = ANY ($2::uuid[])
                      ORDER BY d.id FOR NO KEY UPDATE))
