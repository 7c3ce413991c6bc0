-- Which jobs of workers need a runner, for the scaling signal, `rota jobs why` and the look-ahead of workers.
-- See docs/adr/0032-waiting-for-runners.md.

-- One row for each such job, with the columns of its session that runner_would_take and waits_for_other read.
-- A session that no runner took has the state `unserved`. It stands for its job while that is back in the queue, and
-- until the next run asks again. It does not if the job has caught NoRunner and works on, or is postponed for longer.
CREATE VIEW :"schema".session_callers AS
SELECT o.id AS caller_id, o.kind AS task, coalesce(o.tenant, '') AS caller_tenant, o.priority AS caller_priority,
       s.tenant = coalesce(o.tenant, 'default') AS is_for_tenant,
       s.tenant IN (SELECT org_id FROM :"schema".disabled_organisations) AS is_disabled,
       (SELECT count(*) FROM :"schema".open_jobs AS h
        WHERE h.state = 'leased' AND h.place <> 'worker' AND h.place = 'CloudPool' AND h.tenant = s.tenant) AS pool_slots,
       s.state, s.place, s.tenant, s.kind, s.unserved_at, r.*
FROM (SELECT id, state, place, tenant, kind, NULL::timestamptz AS unserved_at
      FROM :"schema".open_jobs WHERE state = 'queued' AND place <> 'worker'
      UNION ALL
      SELECT id, state, place, tenant, kind, NULL FROM :"schema".open_jobs WHERE state = 'leased' AND place <> 'worker'
      UNION ALL
      SELECT u.job_id, 'unserved', e.place, e.tenant, e.kind, u.unserved_at FROM :"schema".runner_jobs AS u
      CROSS JOIN LATERAL (SELECT place, tenant, kind FROM :"schema".ended_jobs WHERE id = u.job_id OFFSET 0) AS e
      WHERE u.unserved_at IS NOT NULL) AS s
CROSS JOIN LATERAL (
    SELECT job_id, execution_id, execution_job, execution_epoch, runtime_digest, fontset_version, fontset_key, template,
           output_bytes_max, required_labels, last_try, counts_backlog, refusing_builds
    FROM :"schema".runner_jobs WHERE job_id = s.id OFFSET 0
) AS r
CROSS JOIN LATERAL (
    SELECT id, kind, tenant, priority, state, lease_epoch, run_after FROM :"schema".open_jobs
    WHERE id = r.execution_job OFFSET 0
) AS o
WHERE CASE WHEN s.unserved_at IS NULL THEN true
           WHEN o.state = 'queued' THEN o.lease_epoch = r.execution_epoch AND o.run_after <= now() + interval '61 seconds'
           WHEN o.lease_epoch = r.execution_epoch THEN s.unserved_at >= now() - interval '5 seconds'
           ELSE o.lease_epoch = r.execution_epoch + 1 END;

-- Ends the delay for which NoRunner has postponed a job or a step, once an idle runner would take its session. A delay
-- that the program has chosen has another end_reason, and stays. A gateway may not write steps itself.
CREATE FUNCTION :"schema".wake_session_callers() RETURNS void
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET jit = off AS $$
DECLARE
    job record;
BEGIN
    IF NOT EXISTS (SELECT FROM :"schema".runner_jobs WHERE unserved_at > now() - interval '60 seconds') THEN
        RETURN;
    END IF;
    FOR job IN
        WITH idle AS MATERIALIZED (:idle_runners(now()))
        SELECT o.* FROM :"schema".session_callers AS j CROSS JOIN LATERAL (
            SELECT o.id, o.lease_epoch, o.run_after FROM :"schema".open_jobs AS o
            WHERE o.id = j.caller_id AND :unindexed(o.state) = 'queued' AND o.run_after > now()
              AND EXISTS (SELECT FROM idle AS c WHERE :would_start(c, j, now()))
            FOR UPDATE SKIP LOCKED
        ) AS o
        WHERE j.unserved_at > now() - interval '60 seconds'
    LOOP
        UPDATE :"schema".steps SET due_at = now() WHERE job_id = job.id AND name IN (
            SELECT s.name FROM :"schema".steps AS s
            WHERE s.job_id = job.id AND s.state = 'waiting' AND s.due_at = job.run_after AND s.end_reason = 'no_runner'
            FOR NO KEY UPDATE SKIP LOCKED);
        IF FOUND OR EXISTS (
            SELECT FROM :"schema".tries AS t
            WHERE t.job_id = job.id AND t.epoch = job.lease_epoch AND t.ended = 'given_back' AND t.end_reason = 'no_runner')
        THEN
            UPDATE :"schema".open_jobs SET run_after = now() WHERE id = job.id;
        END IF;
    END LOOP;
END
$$;
GRANT EXECUTE ON FUNCTION :"schema".wake_session_callers TO PUBLIC;

-- Whether one of these runners has accepted a session of a task that was created after the given session. Only the
-- latest 1,000 sessions count. A worker may not read runner_jobs itself.
CREATE FUNCTION :"schema".has_session_since(task text, session uuid, runner_ids text[]) RETURNS boolean
    LANGUAGE sql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
    SELECT EXISTS (
        SELECT FROM (SELECT execution_job, runner_id, accepted_at FROM :"schema".runner_jobs
                     WHERE job_id > session ORDER BY job_id DESC LIMIT 1000) AS r
        WHERE CASE WHEN r.accepted_at IS NOT NULL AND r.runner_id = ANY (runner_ids)
                   THEN task IN (SELECT kind FROM :"schema".open_jobs WHERE id = r.execution_job
                                 UNION ALL
                                 SELECT kind FROM :"schema".ended_jobs WHERE id = r.execution_job) END)
$$;
GRANT EXECUTE ON FUNCTION :"schema".has_session_since TO PUBLIC;
