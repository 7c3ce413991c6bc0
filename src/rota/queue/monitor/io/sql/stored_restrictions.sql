-- Lists the kinds that are paused, and those whose limits are overridden.
-- Parameters: none.
-- Rows: one: paused text[], overridden text[].
-- Locks: none.
-- Index: none; each table holds at most one row for each kind.
SELECT ARRAY(SELECT p.name FROM :"schema".pauses AS p WHERE p.scope = 'kind' AND (p.until <= now()) IS NOT TRUE) AS paused,
       ARRAY(SELECT o.kind FROM :"schema".limit_overrides AS o) AS overridden
