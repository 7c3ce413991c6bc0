-- Returns jobs by id, or by a range of ids, with no more than the beginning of a large payload or result.
-- Parameters: $1 lowest id uuid, $2 highest id uuid, $3 tenant text (leaves out other tenants' jobs; null: none),
--   $4 whether to read payload, result and progress boolean (with a tenant, only for its own jobs), $5 stored bytes
--   above which a value is not read integer, $6 most characters of a value integer.
-- Rows, at most two: the columns of the view jobs, and contents_shown boolean. A value that was not read is ''.
-- Locks: none.
-- Index: the primary keys, which the order selects.
SELECT :columns_without_error, :shown_error(j, $3::text, j.last_error) AS last_error,
       j.trace, now() AS now, may.own AND $4 AS contents_shown,
       :each_private(CASE WHEN may.own THEN j.{name} END AS {name}),
       CASE WHEN may.own AND $4 THEN j.progress END AS progress,
       CASE WHEN NOT (may.own AND $4) THEN NULL
            WHEN pg_column_size(j.payload) > $5 THEN '' ELSE left(j.payload::text, $6) END AS payload,
       CASE WHEN NOT (may.own AND $4) THEN NULL
            WHEN pg_column_size(j.result) > $5 THEN '' ELSE left(j.result::text, $6) END AS result
FROM :"schema".jobs AS j CROSS JOIN LATERAL (SELECT $3::text IS NULL OR j.tenant IS NOT NULL AS own) AS may
WHERE j.id >= $1 AND j.id <= $2 AND ($3 IS NULL OR j.tenant IS NULL OR j.tenant = $3)
ORDER BY j.id
LIMIT 2
