-- Which of several suitable runners gets a job. These cases are rare. As functions, they start their plans only when
-- they apply, which keeps ordinary claims fast.

-- Returns those of the queued jobs that a runner leaves to a healthier one, or to an idle one with more of the preferred
-- labels. A job may be the trial of a resting runner if it has not failed anywhere and is not on its last try.
CREATE FUNCTION :"schema".left_to_other_runners(
    ids uuid[], own_id text, own_target text, own_org text, own_labels text[], at timestamptz,
    OUT jobs uuid[], OUT trials uuid[]
) LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF ids = '{}' THEN
        RETURN;
    END IF;
    WITH idle AS MATERIALIZED (
        SELECT c.* FROM :"schema".connected_runners AS c
        WHERE c.target = own_target AND c.org_id IS NOT DISTINCT FROM own_org AND c.runner_id <> own_id
          AND c.free_slots > 0 AND NOT c.labels <@ own_labels
    )
    SELECT array_agg(o.id), array_agg(o.id) FILTER (
               WHERE o.kind IN (SELECT m.service FROM :"schema".failing_machines AS m
                                WHERE m.pool = 'runner' AND m.machine = own_id AND m.trial_at <= at)
                 AND :runner_rank(runner, o, r) = 1
                 AND NOT EXISTS (SELECT FROM :"schema".machine_failures AS x WHERE x.work = r.execution_id))
    INTO jobs, trials
    FROM (SELECT own_id AS runner_id, own_labels AS labels) AS runner
    CROSS JOIN :"schema".open_jobs AS o
    CROSS JOIN LATERAL (SELECT * FROM :"schema".runner_jobs WHERE job_id = o.id OFFSET 0) AS r
    WHERE o.id = ANY (ids) AND (:waits_for_other(runner, o, r) OR NOT r.preferred_labels <@ own_labels AND EXISTS (
        SELECT FROM idle
        WHERE idle.labels && r.preferred_labels AND :runner_would_take(idle, o, r)
          AND :preferred_count(idle, r) > :preferred_count(runner, r)
          AND :runner_rank(idle, o, r) <= :runner_rank(runner, o, r)));
END
$$;

-- Deals with the earlier sessions of a worker's job that asks for another. None of them stands for the job any more.
-- A retry avoids the runner on which the same work was interrupted, as by a timeout, because that runner may hang.
CREATE FUNCTION :"schema".supersede_sessions(caller uuid, caller_tries integer, job_type text, of_work text, at timestamptz)
    RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    UPDATE :"schema".runner_jobs SET unserved_at = NULL WHERE execution_id = caller::text AND (unserved_at IS NULL) IS FALSE;
    PERFORM :"schema".machine_failed('runner', job_type, r.runner_id, r.execution_id, 'interrupted', '', at)
    FROM :"schema".runner_jobs AS r
    WHERE r.execution_id = caller::text AND r.work_key = of_work AND r.accepted_at IS NOT NULL AND r.cancel_reason IS NOT NULL
      AND (caller_tries > 1
           OR EXISTS (SELECT FROM :"schema".steps AS s WHERE s.job_id = caller AND s.state = 'waiting' AND s.tries > 0));
END
$$;
GRANT EXECUTE ON FUNCTION :"schema".left_to_other_runners, :"schema".supersede_sessions TO PUBLIC;
