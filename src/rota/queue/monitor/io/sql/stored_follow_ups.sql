-- Reads one page of the jobs that will follow the open batches. Each payload gets counts, as when its batch is closed.
-- Parameters: $1 limit integer, $2 the last id of the previous page uuid or null.
-- Rows: id (of the batch), kind, payload, notes.
-- Locks: none.
-- Index: that of the open batches.
SELECT b.id, b.then_kind AS kind,
       CASE jsonb_typeof(b.then_payload) WHEN 'object' THEN b.then_payload || jsonb_build_object(
           'batch', jsonb_build_object('id', b.id, 'jobs', b.jobs, 'done', b.jobs, 'failed', 0, 'cancelled', 0,
                                       'expired', 0))
       ELSE b.then_payload END::text AS payload,
       :notes_of(job) AS notes
FROM :"schema".batches AS b CROSS JOIN LATERAL (SELECT b.then_conditions ->> 'needs' AS needs) AS job
WHERE b.ended_at IS NULL AND b.then_kind IS NOT NULL AND b.id > coalesce($2::uuid, '00000000-0000-0000-0000-000000000000')
ORDER BY b.id
LIMIT $1::integer
