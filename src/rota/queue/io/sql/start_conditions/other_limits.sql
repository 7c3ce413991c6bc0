-- Finds the open jobs of a limit key that do not have these limits: first the admitted ones, then in their order.
-- Parameters: $1 key text, $2 concurrency integer, $3 rate_count integer, $4 rate_s float8 (each null: any), $5 most
--   jobs integer, $6 the latest time of their enqueue timestamptz.
-- Rows: id.
-- Locks: none.
-- Index: open_jobs_limit_key.
SELECT o.id FROM :"schema".open_jobs AS o
WHERE o.limit_key = $1 AND o.created_at <= $6::timestamptz
  AND (o.key_concurrency, o.key_rate_count, o.key_rate_s) IS DISTINCT FROM
      (coalesce($2::integer, o.key_concurrency), coalesce($3::integer, o.key_rate_count),
       coalesce($4::double precision, o.key_rate_s))
ORDER BY o.key_stage, o.priority DESC, o.parked_at, o.id LIMIT $5::integer
