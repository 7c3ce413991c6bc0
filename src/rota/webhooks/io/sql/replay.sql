-- Sends deliveries again. A pending delivery's job becomes due now, and any other delivery gets a new job. If two
-- replays race, each adds a job, and the worker cancels the one that the delivery does not name.
-- Parameters: $1 ids uuid[].
-- Rows: one: the number of deliveries.
-- Locks: the deliveries without an open job, in id order; their queued jobs, FOR UPDATE SKIP LOCKED.
-- Index: the primary keys.
WITH under_way AS MATERIALIZED (
    -- These stay unlocked, because the caller's transaction may last long, and their tries must be logged.
    SELECT d.id, d.job_id FROM :"schema".webhook_event_deliveries AS d
    WHERE d.id = ANY ($1::uuid[]) AND :unindexed(d.state) = 'pending'
      AND (SELECT true FROM :"schema".open_jobs AS o WHERE o.id = d.job_id) IS NOT NULL
), given AS MATERIALIZED (
    SELECT d.id, d.target_id, d.job_id, e.type, e.tenant,
           d.state = 'pending' AND (SELECT true FROM :"schema".open_jobs AS o WHERE o.id = d.job_id) IS NOT NULL AS open
    FROM :"schema".webhook_event_deliveries AS d JOIN :"schema".webhook_emitted_events AS e ON e.id BETWEEN d.event_id AND d.event_id
    WHERE d.id = ANY (ARRAY(SELECT unnest($1) EXCEPT SELECT under_way.id FROM under_way))
    ORDER BY d.id FOR NO KEY UPDATE OF d
), sooner AS (
    UPDATE :"schema".open_jobs AS j SET run_after = now()
    WHERE j.id = ANY (ARRAY(SELECT o.id FROM :"schema".open_jobs AS o
                            WHERE o.id = ANY (ARRAY(SELECT under_way.job_id FROM under_way))
                              AND :unindexed(o.state) = 'queued' AND o.run_after > now()
                            FOR UPDATE SKIP LOCKED))
), job AS MATERIALIZED (
    SELECT given.id AS delivery_id,
           :"schema".add_plain_job('rota.webhook', :"schema".webhook_payload(given.id, given.target_id, given.type), 15,
                                   given.tenant) AS id
    FROM given WHERE NOT given.open
), again AS (
    UPDATE :"schema".webhook_event_deliveries AS d SET state = 'pending', job_id = job.id, changed_at = now()
    FROM job WHERE d.id BETWEEN job.delivery_id AND job.delivery_id
)
SELECT count(*) + (SELECT count(*) FROM under_way) AS count, :"schema".wake('{rota.webhook}') FROM given
