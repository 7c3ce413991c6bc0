-- Adds or confirms retention periods. A default does not overwrite an equal period that a program has set.
-- Parameters, per row: $1 setting text[], $2 kind text[], $3 keep_s float8[], $4 origin text[], $5 since timestamptz[],
--   $6 seen_at timestamptz[].
-- Rows: none.
-- Locks: the rows, in key order.
-- Index: retention_periods_pkey.
INSERT INTO :"schema".retention_periods AS p (setting, kind, keep_s, origin, since, seen_at)
SELECT * FROM unnest($1::text[], $2::text[], $3::double precision[], $4::text[], $5::timestamptz[], $6::timestamptz[])
ORDER BY 1, 2, 3
ON CONFLICT (setting, kind, keep_s) DO UPDATE SET origin = excluded.origin, since = excluded.since, seen_at = excluded.seen_at
WHERE excluded.origin <> 'default'
