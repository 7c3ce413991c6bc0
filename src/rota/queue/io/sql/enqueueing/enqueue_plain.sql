-- Adds one job that is due at once, has no key and is certain to pass `job_ok`. It stores the same row as the SQL
-- function `enqueue`, in two thirds of the server's time if the statement is prepared. Unlike the function, it needs
-- SELECT on open_jobs.
-- Parameters: $1 kind text, $2 payload jsonb, $3 priority integer, $4 tenant text, $5 trace text,
--   $6 tenant_from text (a uuid), $7 payload_notes text.
-- Rows: one: id, created, and a column to be ignored.
-- Locks: the new row. It sends a NOTIFY at commit if a worker is idle.
-- Index: none; the table waiting is tiny.
INSERT INTO :"schema".open_jobs AS job (id, kind, payload, priority, tenant, trace, tenant_from, payload_notes)
SELECT CAST(lpad(to_hex((us / 1000) << 16 | 28672 | (us % 1000) * 4096 / 1000), 16, '0')
            || right(replace(CAST(gen_random_uuid() AS text), '-', ''), 16) AS uuid),
       CAST($1 AS text), CAST(CAST($2 AS text) AS jsonb), coalesce(CAST($3 AS integer), 0), CAST($4 AS text),
       CAST($5 AS text), CAST(CAST($6 AS text) AS uuid), CAST($7 AS text)
FROM (SELECT CAST(date_part('epoch', clock_timestamp()) * 1000000 AS bigint) AS us) AS clock
RETURNING job.id, true AS created,
          CASE WHEN EXISTS (SELECT FROM :"schema".waiting AS w WHERE w.until > now() AND job.kind = ANY (w.kinds))
               THEN :"schema".wake(ARRAY[job.kind]) END AS woken
