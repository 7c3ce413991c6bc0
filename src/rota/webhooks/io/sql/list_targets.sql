-- Returns a page of targets, oldest first.
-- Parameters: $1 tenant text (null: any; '': none), $2 the id that the page starts after uuid, $3 limit integer.
-- Rows: the targets.
-- Locks: none.
-- Index: webhook_targets_pkey or webhook_targets_tenant; one branch runs.
(SELECT :target_columns
 FROM :"schema".webhook_targets AS t
 WHERE ($1::text IS NULL OR $1 = '') AND ($1 IS NULL OR t.tenant IS NULL) AND t.id > $2 ORDER BY t.id LIMIT $3)
UNION ALL
(SELECT :target_columns
 FROM :"schema".webhook_targets AS t WHERE t.tenant = $1 AND t.id > $2 ORDER BY t.id LIMIT $3)
ORDER BY id
