-- Records that the job which has added an open batch polls it. The trigger creator_polls then ends the batch's wait for
-- that job.
-- Parameters: $1 batch id uuid, $2 id of the calling job uuid.
-- Rows: none.
-- Locks: the batch, the first time that its creator calls.
-- Index: batches_pkey.
UPDATE :"schema".batches AS b SET creator_polls = true
WHERE b.id = $1::uuid AND b.created_by = $2::uuid AND b.ended_at IS NULL AND b.creator_polls IS NULL
