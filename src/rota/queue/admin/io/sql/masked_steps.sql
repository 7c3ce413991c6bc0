-- Returns the steps' results, signals and messages of jobs that may have a hidden field.
-- Parameters: $1 ids uuid[], $2 ILIKE patterns text[], of which a value must match one, $3 most bytes of one job's
--   values integer, $4 most values of one job integer (null: no limit, for both).
-- Rows, one for each id: id, texts text[] or null, complete boolean (false if the job exceeds a limit),
--   removed text[] (the names in removed_fields, and a null if they are not all known).
-- Locks: none.
-- Index: steps_pkey, messages_pkey, rejected_values_pkey and removed_fields_pkey.
SELECT given.id, found.texts, found.complete,
       ARRAY(SELECT DISTINCT unnest(coalesce(r.names, '{NULL}')) FROM :"schema".removed_fields AS r
             WHERE r.job_id = given.id) AS removed
FROM unnest($1::uuid[]) AS given(id) CROSS JOIN LATERAL (
    SELECT array_agg(v.text) FILTER (WHERE CASE WHEN v.fits THEN v.text ILIKE ANY ($2::text[]) END) AS texts,
           coalesce(bool_and(v.fits), true) AS complete
    FROM (
        SELECT stored.text, (sum(octet_length(stored.text)) OVER () > $3::integer
                             OR count(*) OVER () > $4::integer) IS NOT TRUE AS fits
        FROM (
            SELECT s.result AS text FROM :"schema".steps AS s WHERE s.job_id = given.id
            UNION ALL
            SELECT m.value FROM :"schema".messages AS m WHERE m.job_id = given.id AND m.value IS NOT NULL
            UNION ALL
            SELECT r.value FROM :"schema".rejected_values AS r WHERE r.job_id = given.id
            LIMIT $4 + 1
        ) AS stored
    ) AS v
) AS found
