-- Records that the job which has added an open batch polls it: the first time, and whenever that seems endless. The
-- trigger creator_polls then ends the batch's wait for that job.
-- Parameters: $1 batch id uuid, $2 id of the calling job uuid.
-- Rows: none.
-- Locks: the batch, if the poll is recorded.
-- Index: batches_pkey.
UPDATE :"schema".batches AS b SET first_polled_at = coalesce(b.first_polled_at, now()), last_polled_at = now()
WHERE b.id = $1::uuid AND b.created_by = $2::uuid AND b.ended_at IS NULL
  AND (b.first_polled_at IS NULL OR :"schema".seems_endless(b.first_polled_at, now()))
