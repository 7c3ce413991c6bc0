-- Reads the stored retention periods, and the database's clock.
-- Parameters: none.
-- Rows: now, and the columns of retention_periods, which are null in the only row of an empty table.
-- Locks: none.
-- Index: none; this scans retention_periods.
SELECT now() AS now, p.setting, p.kind, p.keep_s, p.origin, p.since, p.seen_at
FROM (SELECT) AS one LEFT JOIN :"schema".retention_periods AS p ON true
