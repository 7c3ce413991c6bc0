-- Stores the results of steps that have succeeded at their first try, of any jobs, fenced by epoch. It is the common
-- case of record_steps.sql, to which it leaves a step that has a row and a job that has a queued-scope key.
-- Parameters: $1 text: a JSON array with, per write, [job id (ascending), epoch, name, number, seconds that the try
--   took, result as a string, turn, after_turn]. $2 holder text (null: any holder), $3 now timestamptz or null.
-- Rows: one, with the time of the writes, and for each stored step its job's id and its name as one text.
-- Locks: as in record_steps.sql.
-- Index: open_jobs_pkey, one lookup per id; steps_pkey.
WITH written AS (
    INSERT INTO :"schema".steps
        (job_id, epoch, name, number, type, state, tries, started_at, ended_at, result, turn, after_turn)
    SELECT held.id, held.lease_epoch, g ->> 2, (g -> 3)::integer, 'step', 'done', 1,
           coalesce($3::timestamptz, now()) - (g -> 4)::double precision * interval '1 second', coalesce($3, now()),
           g ->> 5, (g ->> 6)::bigint, (g ->> 7)::bigint
    FROM jsonb_array_elements($1::text::jsonb) AS g
    CROSS JOIN LATERAL (
        SELECT o.id, o.lease_epoch FROM :"schema".open_jobs AS o
        WHERE o.id = (g ->> 0)::uuid AND o.lease_epoch = (g -> 1)::bigint AND :unindexed(o.state) = 'leased'
          AND o.leased_by = coalesce($2::text, o.leased_by) AND o.dedupe_scope IS DISTINCT FROM 'queued'
        FOR KEY SHARE
    ) AS held
    ON CONFLICT DO NOTHING
    RETURNING job_id || name AS step
)
SELECT coalesce($3, now()) AS now, ARRAY(SELECT step FROM written) AS steps
