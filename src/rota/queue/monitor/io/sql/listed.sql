-- Returns jobs by id, for a list.
-- Parameters: $1 ids uuid[], $2 the reader's tenant text (null: none).
-- Rows, newest first: the columns of the view jobs, without payload and result.
-- Locks: none.
-- Index: the primary keys.
SELECT :columns_without_error, :shown_error(j, $2::text, j.last_error) AS last_error, :each_private(j.{name}),
       j.progress, now() AS now
FROM :"schema".jobs AS j
WHERE j.id = ANY ($1::uuid[])
ORDER BY j.id DESC
