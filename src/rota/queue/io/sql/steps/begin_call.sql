-- Finds or adds the record of a call between steps. The rules are in the function begin_call.
-- It runs in the transaction of the call, with any driver.
-- Parameters: $1 job id text, $2 epoch bigint, $3 preceding step text, $4 position integer, $5 digest text,
--   $6 first epoch that counts bigint, $7 strict boolean, $8 digest of the keys text or null,
--   its likeness: $9 digests text and $10 outlines text, both separated by spaces, $11 version text, $12 size integer.
-- Rows: one: earlier text (the reply of an earlier run, or null), differs boolean.
-- Locks: the record.
-- Index: recorded_calls_pkey, recorded_calls_digest.
SELECT c.earlier, c.differs
FROM :"schema".begin_call(
    CAST($1::text AS uuid), $2::bigint, $3::text, $4::integer,
    CASE WHEN $6::bigint < $2::bigint THEN :"schema".recorded_digest(
        CAST($1::text AS uuid), $2::bigint, $3::text, $4::integer, $5::text, $6::bigint,
        string_to_array($9::text, ' '), string_to_array($10::text, ' '), $11::text, $12::integer) ELSE $5::text END,
    $6::bigint, $7::boolean, $8::text) AS c
