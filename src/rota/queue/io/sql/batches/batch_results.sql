-- Returns what became of some jobs of a batch. A placeholder has the kind of the job whose result it has.
-- Parameters: $1 ids uuid[].
-- Rows: id, kind, state, result (JSON text), result_notes and last_error of each job that exists, in the order of the ids.
-- Locks: none.
-- Index: open_jobs_pkey, ended_jobs_pkey (for BETWEEN, see finish.sql), dependencies_pkey.
SELECT j.id, coalesce((SELECT d.kind FROM :"schema".dependencies AS d
                       WHERE j.state = 'done' AND j.lease_epoch = 0 AND d.job_id = j.id AND d.step = '' AND d.position = 0
                         AND d.is_placeholder), j.kind) AS kind,
       j.state, j.result::text AS result, j.result_notes, j.last_error
FROM unnest($1::uuid[]) AS given(id) JOIN :"schema".jobs AS j ON j.id BETWEEN given.id AND given.id
ORDER BY given.id
