-- The order in which a handler received the outcomes of its steps, and the calls that it cancelled. A replay repeats
-- both (see rota.steps.turns). Workers of earlier releases leave these columns empty.
-- oldest program: 23

ALTER TABLE :"schema".steps
    ADD COLUMN turn       bigint,  -- the place of its outcome, or of its abandonment, in that order
    ADD COLUMN after_turn bigint,  -- the last turn that the handler had received when it made the call
    ADD COLUMN abandoned  boolean NOT NULL DEFAULT false;  -- the handler cancelled the call

-- Adds its place in the order to a step that has just been written, and returns it. A waiting step has no turn yet.
CREATE FUNCTION :"schema".order_step(step :"schema".steps, of_turn bigint, of_after_turn bigint)
RETURNS :"schema".steps LANGUAGE plpgsql AS $$
BEGIN
    of_turn := CASE WHEN step.state <> 'waiting' THEN coalesce(step.turn, of_turn) END;
    of_after_turn := coalesce(step.after_turn, of_after_turn);
    IF NOT step.abandoned AND (step.turn, step.after_turn) IS DISTINCT FROM (of_turn, of_after_turn) THEN
        UPDATE :"schema".steps AS s SET turn = of_turn, after_turn = of_after_turn
        WHERE s.job_id = step.job_id AND s.name = step.name;
        step.turn := of_turn;
        step.after_turn := of_after_turn;
    END IF;
    RETURN step;
END
$$;

-- Clears the steps of a job that returned Again. A signal that was stored in a wait, and that the handler has not
-- received, stays for the next round. The caller has locked the job. For the timeout, see write_wait.
CREATE FUNCTION :"schema".clear_steps_for_again(of_job uuid)
RETURNS void LANGUAGE plpgsql SET lock_timeout = '500ms' AS $$
DECLARE
    kept :"schema".steps[];
BEGIN
    -- The lock keeps a signal from arriving in a row that is about to be deleted.
    kept := ARRAY(SELECT s FROM :"schema".steps AS s
                  WHERE s.job_id = of_job AND s.type = 'wait' AND s.number IS NOT NULL FOR UPDATE);
    PERFORM :"schema".clear_steps(of_job, 0);
    INSERT INTO :"schema".steps (job_id, name, type, state, result, ended_at)
    SELECT of_job, k.name, k.type, k.state, k.result, k.ended_at FROM unnest(kept) AS k
    WHERE k.state = 'done' AND k.after_turn IS NOT NULL AND (k.turn IS NULL OR k.abandoned);
END
$$;

-- Prepares the steps of an ended job that is retried, and is due at `due`. A step that waits for its next try gets all
-- its tries again. So does a failed step that the job's error names first, or after which no other step has begun. The
-- handler has dealt with any other failed step, and its later steps depend on that. For the same reason, an abandoned
-- step gets another chance only if it followed one of those failures, or if no other step has begun since.
CREATE OR REPLACE FUNCTION :"schema".continue_steps(of_job uuid, job_error text, due timestamptz)
RETURNS void LANGUAGE plpgsql AS $function$
DECLARE
    -- The message of StepFailed has the name as a Python literal, with each run of whitespace reduced to one space.
    named   text := $$[Ss]tep ["'](.*?)["'] failed$$;
    escapes text := $$(\\[nrt]|[\\\s'])+$$;
    since   bigint;
BEGIN
    WITH reopened AS (
        UPDATE :"schema".steps AS s SET state = 'waiting', tries = 0, ended_at = NULL, due_at = due
        WHERE s.job_id = of_job AND s.type = 'step' AND NOT s.abandoned
          AND (s.state = 'waiting' OR s.state = 'failed' AND (
              regexp_replace(substring(job_error, named), escapes, ' ', 'g')
                  = regexp_replace(s.name, escapes, ' ', 'g')
              OR NOT EXISTS (SELECT FROM :"schema".steps AS later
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
