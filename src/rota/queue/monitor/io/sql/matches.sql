-- Returns those of the given jobs that may meet all conditions of a search. It stops reading at the limit. It leaves
-- out only the jobs whose fields plainly differ, and rota.queue.monitor.fields decides about the others.
-- Parameters: $ids uuid[] (descending), $limit integer, $without_tenant boolean (also jobs without a tenant).
--   Each null for any: $kinds text[], $states text[], $substates text[] (of queued jobs), $tenant text, $due boolean,
--   $batch_id uuid, $parent_id uuid, $worker text, $queues text[], created $since and $until timestamptz, $ended_since
--   and $ended_until timestamptz, $as_of timestamptz (not changed after it), $error text (a part of the last error).
--   $reader text is the reader's tenant (null: none), who cannot test an error that is hidden from it.
--   From rota.queue.monitor.io.fields: $plans jsonb (the plan for each sort of job), $fields jsonb (the conditions of
--   each plan), $reads jsonb (the paths that it returns), $chars integer (how much of each value).
-- Rows, newest first: id uuid, kind text, place text, state text, plan integer, stored text[] (JSON, for each read),
--   and with $error, last_error text.
-- Locks: none.
-- Index: the primary keys, one lookup in each for every id.
WITH field AS MATERIALIZED (
    SELECT f.plan, f.in_payload, f.path, f.other_path, f.as_text, f.as_json::jsonb AS as_json, f.pattern,
           f.keeps_missing, f.telling_keys
    FROM jsonb_to_recordset($fields::jsonb)
         AS f (plan integer, in_payload boolean, path text[], other_path text[], as_text text, as_json text,
               pattern text, keeps_missing boolean, telling_keys text[])
), wanted AS MATERIALIZED (
    SELECT r.plan, r.number, r.in_payload, r.path
    FROM jsonb_to_recordset($reads::jsonb) AS r (plan integer, number integer, in_payload boolean, path text[])
)
SELECT j.id, j.kind, j.place, j.state, chosen.plan,
       CASE WHEN $error::text IS NOT NULL THEN j.last_error END AS last_error, ARRAY(
    SELECT left((CASE WHEN wanted.in_payload THEN j.payload
                      ELSE substr(j.trace, nullif(strpos(j.trace, E'\n{'), 0))::jsonb END #> wanted.path)::text,
                $chars::integer)
    FROM wanted WHERE wanted.plan = chosen.plan ORDER BY wanted.number) AS stored
FROM unnest($ids::uuid[]) WITH ORDINALITY AS given (id, number)
CROSS JOIN LATERAL (:job_by_id(jobs, given.id)) AS j
CROSS JOIN LATERAL (
    SELECT CASE WHEN j.place <> 'worker' THEN $plans::jsonb ->> 'runners'
                ELSE coalesce($plans #>> ARRAY['kinds', j.kind],
                              $plans ->> CASE WHEN j.state IN ('queued', 'leased') THEN 'open' ELSE 'ended' END)
           END::integer AS plan
    OFFSET 0) AS chosen
WHERE ($kinds::text[] IS NULL OR j.kind = ANY ($kinds)) AND j.state = ANY ($states::text[])
  AND ($tenant::text IS NULL OR j.tenant = $tenant OR $without_tenant::boolean AND j.tenant IS NULL)
  AND ($due::boolean IS NULL OR (j.run_after <= now()) = $due)
  AND ($batch_id::uuid IS NULL OR j.batch_id = $batch_id) AND ($parent_id::uuid IS NULL OR j.parent_id = $parent_id)
  AND ($since::timestamptz IS NULL OR j.created_at >= $since)
  AND ($until::timestamptz IS NULL OR j.created_at <= $until)
  AND ($ended_since::timestamptz IS NULL OR j.finished_at >= $ended_since)
  AND ($ended_until::timestamptz IS NULL OR j.finished_at <= $ended_until)
  AND ($as_of::timestamptz IS NULL OR greatest(j.created_at, j.finished_at) <= $as_of)
  AND ($worker::text IS NULL OR j.leased_by = $worker) AND :in_queues(j, $queues)
  AND ($error IS NULL
       OR strpos(lower(replace(replace(j.last_error, E'\r', ' '), E'\n', ' ')), lower($error)) > 0
          AND :shows_errors(j, $reader::text))
  AND ($substates::text[] IS NULL OR j.state <> 'queued'
       OR (SELECT :substate(now()) FROM :"schema".open_jobs AS o WHERE o.id = j.id) = ANY ($substates))
  AND ($fields = '[]' OR NOT EXISTS (
      SELECT FROM field CROSS JOIN LATERAL (
          SELECT CASE WHEN field.in_payload THEN coalesce(j.payload #> field.path, j.payload #> field.other_path)
                      ELSE substr(j.trace, nullif(strpos(j.trace, E'\n{'), 0))::jsonb #> field.path END AS value
          OFFSET 0) AS stored
      WHERE field.plan = chosen.plan
        AND CASE WHEN stored.value IS NULL THEN field.keeps_missing OR j.payload ?| field.telling_keys
                 WHEN jsonb_typeof(stored.value) = 'string'
                 THEN stored.value #>> '{}' = field.as_text OR stored.value #>> '{}' ~* field.pattern
                 ELSE stored.value = field.as_json OR jsonb_typeof(stored.value) IN ('object', 'array')
            END IS NOT TRUE))
ORDER BY given.number
LIMIT $limit::integer
