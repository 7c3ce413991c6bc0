-- Finds what a queued job needs that some workers of its kind are too old for.
-- Parameters: $1 job uuid.
-- Rows: at most one, with the fields of UnmetNeed.
-- Locks: none.
-- Index: open_jobs_pkey.
SELECT n.kind, n.feature, n.program, n.too_old, n.is_served, n.set_aside_due
FROM :"schema".unmet_needs(ARRAY[$1::uuid]) AS n
