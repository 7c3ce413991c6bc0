-- Stores the reply in the record that begin_call.sql has added.
-- Parameters: $1 job id text, $2 preceding step text, $3 position integer, $4 digest text, $5 reply text,
--   $6 text or null: the id of a job or an event that exists only if the call has been committed,
--   $7 digests, $8 outlines and $9 version as in begin_call.sql.
-- Rows: one: is_confirmed boolean, which is false if that does not exist yet.
-- Locks: the record.
-- Index: recorded_calls_pkey.
UPDATE :"schema".recorded_calls AS c
SET reply = $5::text, proof = CASE WHEN NOT :"schema".proof_exists(CAST($6::text AS uuid)) THEN CAST($6 AS uuid) END,
    former_digests = string_to_array($7::text, ' '), outlines = string_to_array($8::text, ' '), version = $9::text
WHERE c.job_id = CAST($1::text AS uuid) AND c.after_step = $2::text AND c.position = $3::integer AND c.digest = $4::text
RETURNING c.proof IS NULL AS is_confirmed
