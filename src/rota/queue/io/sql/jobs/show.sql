-- Returns complete jobs, by id or by a range of ids (for an id prefix that a user typed).
-- Parameters: $1 lowest id uuid, $2 highest id uuid, $3 limit integer.
-- Rows: every column of the view jobs, newest first. JSON is text, which every driver returns alike.
-- Locks: none.
-- Index: the primary keys.
SELECT :listed_columns, :each_private(j.{name}),
       j.progress::text, j.payload::text, j.result::text, j.trace, j.execution_id, now() AS now,
       j.payload_notes AS _payload_notes, j.result_notes AS _result_notes
FROM :"schema".jobs AS j
WHERE j.id >= $1::uuid AND j.id <= $2::uuid
ORDER BY j.id DESC
LIMIT $3::integer
