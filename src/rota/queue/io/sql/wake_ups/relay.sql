-- Offers due jobs of these kinds to the other idle workers, even if the kinds are muted. It names two, and each that
-- fills up does the same, so a backlog soon reaches the whole fleet.
-- Parameters: $1 holder text, $2 kinds text[].
-- Rows: to be ignored.
-- Locks: none. It sends a NOTIFY at commit if another worker is idle.
-- Index: none; the table has one row per idle worker.
SELECT :"schema".offer_jobs(k.kind, NULL, 2, now(), $1) FROM unnest($2::text[]) AS k(kind)
