-- Finds the jobs of a serial key, and gives one to the jobs that are open or may be retried. It waits for no worker: a job
-- that is locked at this moment gets none. Nor does one that waits in a join, perhaps for the next job of its key.

CREATE INDEX open_jobs_serial_key ON :"schema".open_jobs (serial_key, serial_turn, id) WHERE serial_key IS NOT NULL;

UPDATE :"schema".ended_jobs AS j SET serial_key = 'queued:' || coalesce(j.dedupe_key, j.replace_key)
WHERE j.id IN (SELECT e.id FROM :"schema".ended_jobs AS e
               WHERE e.state <> 'done' AND (e.dedupe_scope = 'queued' OR e.replace_key IS NOT NULL)
               FOR NO KEY UPDATE SKIP LOCKED);
UPDATE :"schema".open_jobs AS j
SET serial_key = 'queued:' || coalesce(j.dedupe_key, j.replace_key),
    serial_turn = CASE WHEN j.lease_epoch > 0 THEN j.has_turn IS NOT FALSE END
WHERE j.id IN (SELECT o.id FROM :"schema".open_jobs AS o
               WHERE (o.dedupe_scope = 'queued' OR o.replace_key IS NOT NULL) AND NOT EXISTS (
                   SELECT FROM :"schema".dependencies AS d WHERE d.job_id = o.id AND d.type = 'join' AND d.state IS NULL)
               FOR NO KEY UPDATE SKIP LOCKED);
