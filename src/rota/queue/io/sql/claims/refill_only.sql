-- Like refill.sql without arrivals and completions, as for a single job. Its plan starts a tenth faster.
-- Parameters: as in refill.sql, $1 queues, $2 guest kinds, $3 kinds, per group $4, $5, $6 and $7, per request $8, $9
--   and $10, then $11 places, $12 holder and $13 the number of this claim.
-- Rows: the claimed jobs, unordered, each with whether its start is recorded.
-- Locks: the claimed rows, FOR UPDATE SKIP LOCKED.
-- Index: those of refill.sql.
SELECT :claimed_columns, j.start_claim IS NOT NULL
FROM :"schema".refill($1, $2, $3::text::text[], $4, $5, $6, $7, $8, $9, $10, $11, $12, $13, NULL) AS j
