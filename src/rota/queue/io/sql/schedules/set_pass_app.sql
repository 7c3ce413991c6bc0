-- Records the app that declares some passes.
-- Parameters: $1 names text[], $2 app jsonb (see rota.queue.fleet.origins).
-- Rows: none.
-- Locks: the rows of the passes, FOR UPDATE SKIP LOCKED. The worker's next refresh writes a skipped one.
-- Index: passes_pkey.
UPDATE :"schema".passes AS p SET app = $2::jsonb
WHERE p.name = ANY (ARRAY(SELECT own.name FROM :"schema".passes AS own WHERE own.name = ANY ($1::text[])
                          FOR UPDATE SKIP LOCKED))
