-- Counts a login that a lockout has refused.
-- Parameters: $1 name hash bytea.
-- Rows: one unless the name has just been unlocked: refusals.
-- Locks: the name's row.
-- Index: auth_failures_pkey.
UPDATE :"schema".auth_failures SET refusals = refusals + 1 WHERE name_hash = $1 RETURNING refusals
