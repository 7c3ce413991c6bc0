-- A manual retry keeps the exceptions that steps have stored as outcomes.
-- oldest program: 23

-- Prepares the steps of an ended job that is retried, and is due at `due`. A step that waits for its next try gets all
-- its tries again. So does a failed step that the job's error names first, or after which no other step has begun. The
-- handler has dealt with any other failed step, and its later steps depend on that. For the same reason, an abandoned
-- step gets another chance only if it followed one of those failures, or if no other step has begun since.
-- A failed step with a result has raised one of its outcomes, and is reopened only if the job's error names it.
CREATE OR REPLACE FUNCTION :"schema".continue_steps(of_job uuid, job_error text, due timestamptz)
RETURNS void LANGUAGE plpgsql AS $function$
DECLARE
    -- The message of StepFailed has the name as a Python literal, with each run of whitespace reduced to one space.
    named   text := $$[Ss]tep ["'](.*?)["'] failed$$;
    escapes text := $$(\\[nrt]|[\\\s'])+$$;
    since   bigint;
BEGIN
    WITH reopened AS (
        UPDATE :"schema".steps AS s SET state = 'waiting', result = NULL, tries = 0, ended_at = NULL, due_at = due
        WHERE s.job_id = of_job AND s.type = 'step' AND NOT s.abandoned
          AND (s.state = 'waiting' OR s.state = 'failed' AND (
              regexp_replace(substring(job_error, named), escapes, ' ', 'g')
                  = regexp_replace(s.name, escapes, ' ', 'g')
              OR s.result IS NULL AND
                 NOT EXISTS (SELECT FROM :"schema".steps AS later
                             WHERE later.job_id = of_job AND later.number > s.number
                               AND later.started_at >= s.ended_at AND NOT later.abandoned)))
        RETURNING s.turn
    )
    SELECT least(min(reopened.turn), (SELECT max(s.after_turn) FROM :"schema".steps AS s WHERE s.job_id = of_job))
    INTO since FROM reopened;
    DELETE FROM :"schema".steps AS s
    WHERE s.job_id = of_job AND s.abandoned AND s.turn > since AND (s.state <> 'done' OR s.type = 'join');
    UPDATE :"schema".steps AS s SET abandoned = false, turn = NULL
    WHERE s.job_id = of_job AND s.abandoned AND s.turn > since;
END
$function$;
