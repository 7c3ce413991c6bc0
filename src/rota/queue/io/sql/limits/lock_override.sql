-- Keeps the override of a kind as it is until the transaction ends. Other changes also wait if it does not exist yet.
-- Parameters: $1 kind text.
-- Rows: one, of no use.
-- Locks: an advisory lock, and the kind's row.
-- Index: limit_overrides_pkey.
SELECT (SELECT true FROM :"schema".limit_overrides AS v WHERE v.kind = $1 FOR UPDATE)
FROM pg_advisory_xact_lock(hashtextextended(:'schema' || ' limits of ' || $1::text, 0))
