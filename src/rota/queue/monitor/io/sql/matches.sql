-- Returns those of the given jobs that meet all conditions of a search. It stops reading at the limit.
-- Parameters: $ids uuid[] (descending), $limit integer, $without_tenant boolean (also jobs without a tenant).
--   Each null for any: $kinds text[], $states text[], $substates text[] (of queued jobs), $tenant text, $due boolean,
--   $batch_id uuid, $parent_id uuid, $worker text, $queues text[], created $since and $until timestamptz, $ended_since
--   and $ended_until timestamptz, $as_of timestamptz (not changed after it), $any_of_paths text[] (the payload has at
--   least one of them).
--   For each field: $paths text[] (an array literal), $second_paths text[] (if the first does not exist; null: none),
--   its value in $texts text[] and in $jsons text[] (it matches if it equals either), $field_kinds text[] (the only
--   kind that it applies to; null: all). The first $payload_fields integer are in the payload, and the rest in the
--   metadata.
-- Rows: one: ids uuid[], newest first.
-- Locks: none.
-- Index: the primary keys, one lookup in each for every id.
WITH field AS MATERIALIZED (
    SELECT f.path::text[] AS path, f.as_text, f.as_json::jsonb AS as_json,
           f.number <= $payload_fields::integer AS in_payload, f.kind, f.other_path::text[] AS other_path
    FROM unnest($paths::text[], $texts::text[], $jsons::text[], $field_kinds::text[], $second_paths::text[])
         WITH ORDINALITY AS f (path, as_text, as_json, kind, other_path, number)
)
SELECT ARRAY(
    SELECT j.id
    FROM unnest($ids::uuid[]) WITH ORDINALITY AS given (id, number)
    CROSS JOIN LATERAL (:job_by_id(jobs, given.id)) AS j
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
      AND ($substates::text[] IS NULL OR j.state <> 'queued'
           OR (SELECT :substate(now()) FROM :"schema".open_jobs AS o WHERE o.id = j.id) = ANY ($substates))
      AND (cardinality($paths) = 0 OR NOT EXISTS (
          SELECT FROM field CROSS JOIN LATERAL (
              SELECT CASE WHEN field.in_payload THEN coalesce(j.payload #> field.path, j.payload #> field.other_path)
                          ELSE substr(j.trace, nullif(strpos(j.trace, E'\n{'), 0))::jsonb #> field.path END AS value
              OFFSET 0) AS stored
          WHERE (field.kind IS NULL OR field.kind = j.kind)
            AND (stored.value #>> '{}' = field.as_text OR stored.value = field.as_json) IS NOT TRUE))
      AND ($any_of_paths::text[] IS NULL
           OR EXISTS (SELECT FROM unnest($any_of_paths) AS path WHERE j.payload #> path::text[] IS NOT NULL))
    ORDER BY given.number
    LIMIT $limit::integer) AS ids
