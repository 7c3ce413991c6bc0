-- Stores the same row as enqueue_celery.sql, for a job like those of enqueue_plain.sql that also has a valid queue.
-- It is a statement of its own, because other enqueuers may lack the privilege to read celery_values.
-- Parameters: $1 to $7 as in enqueue_plain.sql, $8 queue text, $9 Celery ID text, $10 the trace if it is revoked text.
-- Rows: one: id, created, and a column to be ignored.
-- Locks: the new row. It sends a NOTIFY at commit if a worker is idle.
-- Index: celery_values_pkey; the table waiting is tiny.
INSERT INTO :"schema".open_jobs AS job
    (id, kind, payload, priority, tenant, trace, tenant_from, payload_notes, queue, execution_id)
SELECT (lpad(to_hex((us / 1000) << 16 | 28672 | (us % 1000) * 4096 / 1000), 16, '0')
        || right(replace(gen_random_uuid()::text, '-', ''), 16))::uuid,
       $1::text, $2::text::jsonb, coalesce($3::integer, 0), $4::text,
       coalesce((SELECT $10::text FROM :"schema".celery_values AS v
                 WHERE v.key = 'revoked:' || $9::text AND coalesce(v.expires_at > now(), true)), $5::text),
       $6::text::uuid, $7::text, $8::text, $9::text
FROM (SELECT (date_part('epoch', clock_timestamp()) * 1000000)::bigint AS us) AS clock
RETURNING job.id, true AS created,
          CASE WHEN EXISTS (SELECT FROM :"schema".waiting AS w WHERE w.until > now() AND job.kind = ANY (w.kinds))
               THEN :"schema".offer_jobs(job.kind, job.queue, 1, now()) END AS woken
