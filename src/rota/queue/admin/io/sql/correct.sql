-- Replaces the payload of a job that the transaction has just requeued. A sealed field (payloads/codec.py) stays.
-- Parameters: $1 id uuid, $2 payload jsonb, $3 whether the job keeps its progress, from which a handler may resume
--   boolean, $4 the payload's notes text.
-- Rows: none.
-- Locks: the row, which the transaction holds already.
-- Index: open_jobs_pkey.
UPDATE :"schema".open_jobs AS j
SET payload = CASE WHEN j.payload -> '__sealed__' IS NULL THEN $2::jsonb
                   ELSE $2::jsonb || jsonb_build_object('__sealed__', j.payload -> '__sealed__') END,
    payload_notes = $4::text,
    progress = CASE WHEN $3::boolean THEN j.progress END,
    again_progress = CASE WHEN $3::boolean THEN j.again_progress END
WHERE j.id = $1
