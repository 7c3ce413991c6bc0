-- Returns jobs by id with their payloads, metadata and results, for app.jobs.list.
-- Parameters: $1 ids uuid[].
-- Rows, newest first: the columns of the view jobs.
-- Locks: none.
-- Index: the primary keys.
SELECT :listed_columns, :each_private(j.{name}),
       j.progress, j.payload, j.result, j.trace, now() AS now, j.result_notes AS _result_notes
FROM :"schema".jobs AS j
WHERE j.id = ANY ($1::uuid[])
ORDER BY j.id DESC
