-- Returns the watched jobs that have changed. It reads the view, which needs the fewest privileges.
-- The epoch is part of a job's version, because a whole run can pass between two queries.
-- Parameters: $1 ids uuid[], $2 the version of each that its watcher has seen text[] ('' for none).
-- Rows: number (the position in $1, from 1), version and the columns of show.sql without the payload, for each job with
--   another version. All but the number are NULL for a job that does not exist.
-- Locks: none.
-- Index: open_jobs_pkey, ended_jobs_pkey (for BETWEEN, see finish.sql).
SELECT given.number, v.version, :listed_columns,
       :each_private(j.{name}), j.progress::text, j.result::text, j.result_notes AS _result_notes, now() AS now
FROM unnest($1::uuid[], $2::text[]) WITH ORDINALITY AS given(id, seen, number)
LEFT JOIN LATERAL (SELECT * FROM :"schema".jobs WHERE id BETWEEN given.id AND given.id LIMIT 1) AS j ON true
CROSS JOIN LATERAL (
    SELECT j.state || ':' || j.lease_epoch || ':' || coalesce(jsonb_hash_extended(j.progress::jsonb, 0), 0) AS version
) AS v
WHERE v.version IS DISTINCT FROM given.seen
