-- Finds those of the targets that no other transaction has locked.
-- Parameters: $1 targets uuid[].
-- Rows: id.
-- Locks: the targets, FOR NO KEY UPDATE SKIP LOCKED.
-- Index: webhook_targets_pkey.
SELECT t.id FROM :"schema".webhook_targets AS t WHERE t.id = ANY ($1::uuid[]) FOR NO KEY UPDATE SKIP LOCKED
