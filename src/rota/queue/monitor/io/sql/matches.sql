-- Returns those of the given jobs that meet all conditions of a search. It stops reading at the limit.
-- Parameters: $1 ids uuid[] (descending), $2 limit integer. The conditions, each null for any: $3 kinds text[],
--   $4 states text[], $5 tenant text, $6 also jobs without a tenant boolean, $7 due boolean, $8 batch uuid, $9 parent
--   uuid, $10 created since and $11 until timestamptz, $12 ended since and $13 until timestamptz, $14 not changed after
--   timestamptz. For each field: $15 path text[] (an array literal), $16 value as text text[], $17 value as JSON
--   text[]; a field matches if it equals either value. Also null for any: $18 the substates of queued jobs text[],
--   $19 worker text, $20 queues text[]. Then $21 how many of the fields are in the payload integer; the rest are in the
--   metadata. For each field again: $22 the only kind that it applies to text[] (null: all), $23 its path if the first
--   does not exist text[] (null: none). $24 paths of which the payload has at least one text[] (null: any).
-- Rows: one: ids uuid[], newest first.
-- Locks: none.
-- Index: the primary keys, one lookup in each for every id.
WITH field AS MATERIALIZED (
    SELECT f.path::text[] AS path, f.as_text, f.as_json::jsonb AS as_json, f.number <= $21::integer AS in_payload,
           f.kind, f.other_path::text[] AS other_path
    FROM unnest($15::text[], $16::text[], $17::text[], $22::text[], $23::text[])
         WITH ORDINALITY AS f (path, as_text, as_json, kind, other_path, number)
)
SELECT ARRAY(
    SELECT j.id
    FROM unnest($1::uuid[]) WITH ORDINALITY AS given (id, number)
    CROSS JOIN LATERAL (:job_by_id(jobs, given.id)) AS j
    WHERE ($3::text[] IS NULL OR j.kind = ANY ($3)) AND j.state = ANY ($4::text[])
      AND ($5::text IS NULL OR j.tenant = $5 OR $6::boolean AND j.tenant IS NULL)
      AND ($7::boolean IS NULL OR (j.run_after <= now()) = $7)
      AND ($8::uuid IS NULL OR j.batch_id = $8) AND ($9::uuid IS NULL OR j.parent_id = $9)
      AND ($10::timestamptz IS NULL OR j.created_at >= $10) AND ($11::timestamptz IS NULL OR j.created_at <= $11)
      AND ($12::timestamptz IS NULL OR j.finished_at >= $12) AND ($13::timestamptz IS NULL OR j.finished_at <= $13)
      AND ($14::timestamptz IS NULL OR greatest(j.created_at, j.finished_at) <= $14)
      AND ($19::text IS NULL OR j.leased_by = $19) AND :in_queues(j, $20)
      AND ($18::text[] IS NULL OR j.state <> 'queued'
           OR (SELECT :substate(now()) FROM :"schema".open_jobs AS o WHERE o.id = j.id) = ANY ($18))
      AND (cardinality($15) = 0 OR NOT EXISTS (
          SELECT FROM field CROSS JOIN LATERAL (
              SELECT CASE WHEN field.in_payload THEN coalesce(j.payload #> field.path, j.payload #> field.other_path)
                          ELSE substr(j.trace, nullif(strpos(j.trace, E'\n{'), 0))::jsonb #> field.path END AS value
              OFFSET 0) AS stored
          WHERE (field.kind IS NULL OR field.kind = j.kind)
            AND (stored.value #>> '{}' = field.as_text OR stored.value = field.as_json) IS NOT TRUE))
      AND ($24::text[] IS NULL OR EXISTS (SELECT FROM unnest($24) AS path WHERE j.payload #> path::text[] IS NOT NULL))
    ORDER BY given.number
    LIMIT $2::integer) AS ids
