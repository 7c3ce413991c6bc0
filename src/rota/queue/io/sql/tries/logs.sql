-- Returns the stored log records of these jobs, oldest first.
-- Parameters: $1 ids uuid[], $2 number of latest records per job integer, $3 events text[] (null: all).
-- Rows: the columns of job_logs, by job, epoch and number.
-- Locks: none.
-- Index: job_logs_pkey.
SELECT l.job_id, l.epoch, l.number, l.logged_at, l.level, l.event, l.fields
FROM unnest($1::uuid[]) AS given(id) CROSS JOIN LATERAL (
    SELECT * FROM :"schema".job_logs AS l WHERE l.job_id = given.id AND ($3::text[] IS NULL OR l.event = ANY ($3))
    ORDER BY l.epoch DESC, l.number DESC LIMIT $2
) AS l
ORDER BY l.job_id, l.epoch, l.number
