-- Returns jobs by id with their payloads, metadata and results, for app.jobs.list.
-- Parameters: $1 ids uuid[].
-- Rows, newest first: the columns of the view jobs. JSON is text, which every driver returns alike.
-- Locks: none.
-- Index: the primary keys.
SELECT :listed_columns, :each_private(j.{name}),
       j.progress::text, j.payload::text, j.result::text, j.trace, now() AS now, j.result_notes AS _result_notes
FROM :"schema".jobs AS j
WHERE j.id = ANY ($1::uuid[])
ORDER BY j.id DESC
