-- Applies the plans of manual retries. queue/history/retry_plan.py makes every decision, and describes the fields.

-- Makes a join that has returned a failure wait again, for the current outcomes of the jobs that did not succeed.
CREATE FUNCTION :"schema".reopen_join(of_job uuid, of_name text) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    UPDATE :"schema".steps AS s SET state = 'waiting', ended_at = NULL, due_at = NULL
    WHERE s.job_id = of_job AND s.name = of_name;
    WITH outdated AS (
        DELETE FROM :"schema".dependencies AS d WHERE d.job_id = of_job AND d.step = of_name AND d.final
        RETURNING d.*
    )
    INSERT INTO :"schema".dependencies (job_id, awaited_id, position, type, step, kind, state, error, other_tenant)
    SELECT job_id, awaited_id, position, type, step, kind, state, error, other_tenant FROM outdated;
END
$$;

-- Applies a StepChanges to a job that the caller has locked. For the timeout, see write_wait.
CREATE FUNCTION :"schema".apply_step_changes(of_job uuid, changes jsonb, due timestamptz) RETURNS void
    LANGUAGE plpgsql SET lock_timeout = '500ms' AS $$
DECLARE
    planned record;
    signals :"schema".steps[];
BEGIN
    SELECT * INTO planned FROM jsonb_to_record(changes)
        AS c(reopened text[], deleted text[], restored text[], joins text[], clears_from integer, keeps_signals boolean,
             lost_waits text[]);
    IF planned.keeps_signals THEN
        -- The lock keeps a signal from arriving in a row that is about to be deleted.
        signals := ARRAY(SELECT s FROM :"schema".steps AS s
                         WHERE s.job_id = of_job AND s.type = 'wait'
                           AND (s.number >= planned.clears_from OR s.name = ANY (planned.deleted))
                           AND (s.name = ANY (planned.lost_waits)) IS NOT TRUE FOR UPDATE);
    END IF;
    UPDATE :"schema".steps AS s SET state = 'waiting', result = NULL, tries = 0, ended_at = NULL, due_at = due
    WHERE s.job_id = of_job AND s.name = ANY (planned.reopened);
    -- The trigger receive_cleared returns the message of a receive without a turn.
    UPDATE :"schema".steps AS s SET turn = NULL
    WHERE s.job_id = of_job AND s.name = ANY (planned.deleted) AND s.message_number IS NOT NULL;
    DELETE FROM :"schema".steps AS s WHERE s.job_id = of_job AND s.name = ANY (planned.deleted);
    UPDATE :"schema".steps AS s SET abandoned = false, turn = NULL
    WHERE s.job_id = of_job AND s.name = ANY (planned.restored);
    PERFORM :"schema".reopen_join(of_job, name) FROM unnest(planned.joins) AS name;
    IF planned.clears_from IS NOT NULL THEN
        PERFORM :"schema".repeat_steps(of_job, planned.clears_from);
    END IF;
    INSERT INTO :"schema".steps (job_id, name, type, state, result, result_notes, ended_at)
    SELECT of_job, k.name, k.type, k.state, k.result, k.result_notes, k.ended_at FROM unnest(signals) AS k
    WHERE k.state = 'done';
END
$$;

-- Applies an array of RetryChanges, and returns the jobs that are queued. It leaves out a job that has changed its state
-- or has run since it was planned, and one whose key another job holds. Of several with one key, the newest is requeued.
-- A job whose worker has not confirmed its cancellation may still be running, and waits until that lease has expired.
CREATE FUNCTION :"schema".apply_retries(plans jsonb, at timestamptz) RETURNS SETOF uuid
    LANGUAGE plpgsql SET enable_seqscan = off SET jit = off AS $$
DECLARE
    clock   timestamptz := coalesce(at, now());
    ended   uuid[];
    retried uuid[];
    kinds   text[];
    planned record;
    due     timestamptz;
BEGIN
    ended := ARRAY(
        SELECT job.id FROM (SELECT * FROM jsonb_to_recordset(plans) AS p(id uuid, state text, epoch bigint) ORDER BY p.id) AS p
        CROSS JOIN LATERAL (SELECT e.id FROM :"schema".ended_jobs AS e
                            WHERE e.id = p.id AND :unindexed(e.state) = p.state AND e.lease_epoch = p.epoch FOR UPDATE) AS job);
    WITH again AS (
        INSERT INTO :"schema".open_jobs (run_after, tries, last_error, progress, progress_step, :carried_columns)
        SELECT greatest(clock, runs_until), 0, last_error, progress, progress_step, :carried_columns
        FROM (SELECT job.* FROM :"schema".ended_jobs AS e CROSS JOIN :as_retried AS job WHERE e.id = ANY (ended)) AS e
        ORDER BY dedupe_key COLLATE "C", dedupe_scope, e.id DESC
        ON CONFLICT DO NOTHING
        RETURNING id
    ), gone AS (
        DELETE FROM :"schema".ended_jobs AS e USING again WHERE e.id BETWEEN again.id AND again.id
    )
    SELECT array_agg(again.id) INTO retried FROM again;

    FOR planned IN
        SELECT * FROM jsonb_to_recordset(plans) AS p(id uuid, state text, epoch bigint, steps jsonb, clears_progress boolean,
                                                     run_after timestamptz, expires_at timestamptz, expires_s double precision,
                                                     keeps_steps boolean)
        ORDER BY p.id
    LOOP
        IF planned.state = 'queued' THEN
            UPDATE :"schema".open_jobs AS j SET run_after = least(j.run_after, j.parked_at, clock)
            WHERE j.id = planned.id AND :unindexed(j.state) = 'queued' AND j.lease_epoch = planned.epoch;
            CONTINUE WHEN NOT FOUND;
            UPDATE :"schema".steps AS s SET due_at = least(s.due_at, clock)
            WHERE s.job_id = planned.id AND s.type = 'step' AND s.state = 'waiting';
            retried := retried || planned.id;
        ELSIF (planned.id = ANY (retried)) IS NOT TRUE THEN
            CONTINUE;
        END IF;
        IF planned.run_after IS NOT NULL THEN
            -- The trigger dependent_moved keeps the job waiting for its `after`.
            UPDATE :"schema".open_jobs AS j
            SET run_after = greatest(planned.run_after, clock), expires_at = planned.expires_at, expires_s = planned.expires_s
            WHERE j.id = planned.id;
        END IF;
        IF planned.clears_progress THEN
            UPDATE :"schema".open_jobs AS j SET progress = j.again_progress WHERE j.id = planned.id;
        END IF;
        IF planned.keeps_steps THEN
            -- The operator has found the changes that a restored dump might have lacked: see check_transactions.sql.
            UPDATE :"schema".steps AS s SET xact_id = NULL, error_class = NULL, error = NULL
            WHERE s.job_id = planned.id AND s.xact_id IS NOT NULL AND s.error_class = 'LostWrite';
        END IF;
        IF planned.steps IS NOT NULL THEN
            SELECT j.run_after INTO due FROM :"schema".open_jobs AS j WHERE j.id = planned.id;
            PERFORM :"schema".apply_step_changes(planned.id, planned.steps, due);
        END IF;
    END LOOP;

    -- This fires the trigger serial_job_moved, which has a job parked if it must wait for another one of its key.
    UPDATE :"schema".open_jobs AS j SET serial_key = j.serial_key WHERE j.id = ANY (retried) AND j.serial_key IS NOT NULL;

    SELECT array_agg(DISTINCT j.kind) INTO kinds FROM :"schema".open_jobs AS j WHERE j.id = ANY (retried);
    IF kinds IS NOT NULL THEN
        PERFORM :"schema".wake(kinds, at);
    END IF;
    RETURN QUERY SELECT unnest(retried);
END
$$;

-- Jobs have left ended_jobs. A failed job outlives the newer versions that succeeded, so it stores the ID of one that is
-- deleted. retry_facts.sql has the same conditions for the versions that still exist.
-- A retry locks several versions in the order of their ids. The timeout makes sure that it wins a deadlock.
CREATE FUNCTION :"schema".versions_follow() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off SET lock_timeout = '500ms' AS $$
DECLARE
    older record;
    newer uuid;
BEGIN
    FOR older IN
        SELECT e.* FROM (SELECT DISTINCT ON (d.replace_key) d.replace_key, d.id FROM deleted AS d
                         WHERE d.replace_key IS NOT NULL ORDER BY d.replace_key, d.id DESC) AS newest
        CROSS JOIN LATERAL (
            SELECT e.id, e.kind, e.tenant, e.payload, e.replace_key,
                   EXISTS (SELECT FROM :"schema".steps AS s
                           WHERE s.job_id = e.id AND s.number IS NOT NULL AND s.state = 'done') AS has_finished_steps
            FROM :"schema".ended_jobs AS e
            WHERE e.replace_key = newest.replace_key AND e.id < newest.id AND :unindexed(e.state) <> 'done'
              AND e.deleted_newer_id IS NULL OFFSET 0) AS e
        ORDER BY e.id
    LOOP
        SELECT n.id INTO newer FROM deleted AS n
        WHERE n.replace_key = older.replace_key AND n.id > older.id AND n.kind = older.kind
          AND (n.payload <> older.payload OR older.has_finished_steps) AND coalesce(n.tenant = older.tenant, true)
          AND (SELECT true FROM :"schema".open_jobs AS o WHERE o.id = n.id) IS NULL
        LIMIT 1;
        IF FOUND THEN
            UPDATE :"schema".ended_jobs AS e SET deleted_newer_id = newer WHERE e.id = older.id;
        END IF;
    END LOOP;
    RETURN NULL;
END
$$;
CREATE TRIGGER versions_follow AFTER DELETE ON :"schema".ended_jobs REFERENCING OLD TABLE AS deleted
    FOR EACH STATEMENT EXECUTE FUNCTION :"schema".versions_follow();
