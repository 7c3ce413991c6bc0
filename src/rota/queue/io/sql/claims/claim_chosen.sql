-- Like claim_turns.sql, for given jobs of one kind, wherever they are in its queue. The kind need not have limits.
-- Parameters: $1 kind text, $2 free slots integer, $3 lease_s float8, $4 the kind's max_tries integer; each null for
--   none, $5 fleet limit integer, $6 tenant limit integer, $7 starts per window integer, $8 window in seconds float8;
--   $9 holder text, $10 ids uuid[] (in order), $11 queues and $12 guests as in claim.sql, $13 now timestamptz or null.
-- Rows: the claimed jobs, unordered.
-- Locks: as in claim_turns.sql.
-- Index: open_jobs_pkey, and those with which claim_turns.sql counts.
SELECT :claimed_columns
FROM (SELECT $1::text AS kind, :state_program) AS k
CROSS JOIN LATERAL :"schema".claim_within_limits(
    k.kind, $2, $3, $4, NULL, $5, $6, NULL, NULL, $7, $8, $9, $13, NULL, NULL, NULL, $10, $11, coalesce($12::text[], '{}')
) AS j
