-- Returns the ids of the jobs whose metadata contains one of some objects. matches.sql checks all conditions.
-- The expression must stay that of the index in docs/guide/managing-jobs.md, which users create.
-- Parameters: $1 JSON objects text[], $2 limit integer, $3 tenant text (null: any), $4 also jobs without a tenant boolean,
--   $5 read all jobs if there is no such index boolean.
-- Rows: one: ids uuid[], in any order. None if there is no index and $5 is false.
-- Locks: none.
-- Index: the user's. All open jobs are read, unless they have such an index too.
SELECT ARRAY(
    SELECT j.id FROM :"schema".jobs AS j
    WHERE substr(j.trace, nullif(strpos(j.trace, E'\n{'), 0))::jsonb @> ANY (ARRAY(SELECT unnest($1::text[])::jsonb))
      AND ($3::text IS NULL OR j.tenant = $3 OR $4::boolean AND j.tenant IS NULL)
    LIMIT $2::integer) AS ids
WHERE $5::boolean OR EXISTS (
    SELECT FROM pg_index AS i
    WHERE i.indrelid = ':"schema".ended_jobs'::regclass AND i.indisvalid AND i.indexprs IS NOT NULL
      AND pg_get_indexdef(i.indexrelid) LIKE '% USING gin %substr(trace, NULLIF(strpos(trace, %')
