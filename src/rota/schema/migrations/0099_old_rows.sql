-- Stores the facts for a manual retry that releases before 0.7.0 have only in the text of an error. The patterns are the
-- messages of those releases.
-- It reads only the jobs that did not succeed, and locks only those that it converts. No worker waits for them, because
-- retention skips a locked job. A second run changes nothing.
-- Django's loaddata repeats this file for the jobs that it restores, whose ids are in the setting rota.restored_jobs.

DO $convert$
DECLARE
    restored constant uuid[] := nullif(current_setting('rota.restored_jobs', true), '')::uuid[];
    -- The message of StepFailed has the step's name as a Python literal, with each run of whitespace reduced to one space.
    step_failed constant text := $$[Ss]tep ["'](.*?)["'] failed$$;
    escapes     constant text := $$(\\[nrt]|[\\\s'])+$$;
BEGIN
    -- The step whose failure has ended the job.
    WITH named AS MATERIALIZED (
        SELECT e.id, e.lease_epoch, regexp_replace(substring(e.last_error, step_failed), escapes, ' ', 'g') AS name
        FROM :"schema".ended_jobs AS e
        JOIN :"schema".tries AS t ON t.job_id = e.id AND t.epoch = e.lease_epoch
        WHERE (restored IS NULL OR e.id = ANY (restored))
          AND e.state <> 'done' AND e.last_error LIKE '%tep % failed%' AND t.end_reason IS NULL
        FOR NO KEY UPDATE OF e
    )
    UPDATE :"schema".tries AS t SET end_reason = 'step_failed', failed_step = step.name
    FROM named CROSS JOIN LATERAL (
        SELECT s.name FROM :"schema".steps AS s
        WHERE s.job_id = named.id AND regexp_replace(s.name, escapes, ' ', 'g') = named.name
        ORDER BY s.state = 'failed' DESC, s.number LIMIT 1
    ) AS step
    WHERE t.job_id = named.id AND t.epoch = named.lease_epoch;

    -- The jobs that Rota has cancelled, because a job in their `after` did not succeed.
    UPDATE :"schema".ended_jobs AS e SET ended_with_dependency = true
    WHERE (restored IS NULL OR e.id = ANY (restored))
      AND e.state = 'cancelled' AND e.ended_with_dependency IS NULL AND starts_with(e.last_error, 'It was to run after ');
END
$convert$;
