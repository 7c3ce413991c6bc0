-- Keeps a pause as it is until the transaction ends. Other plans also wait if it does not exist yet.
-- Parameters: $1 scope text, $2 name text.
-- Rows: one, of no use.
-- Locks: an advisory lock, and the row of the pause.
-- Index: pauses_pkey, queue_pauses_pkey.
SELECT (SELECT true FROM :"schema".pauses AS p WHERE p.scope = $1 AND p.name = $2 FOR UPDATE),
       (SELECT true FROM :"schema".queue_pauses AS q WHERE $1 = 'queue' AND q.name = $2 FOR UPDATE)
FROM pg_advisory_xact_lock(hashtextextended(:'schema' || ' pause ' || $1::text || ':' || $2::text, 0))
