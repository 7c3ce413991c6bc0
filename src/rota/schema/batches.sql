-- Placeholders: a batch waits for the job that holds the key of one of its jobs.
--
-- In place of the dropped duplicate, the batch gets a job that never runs and ends as the holder does. So every count,
-- list and result of the batch includes it, and cancelling it leaves the holder alone. Its only dependency has the type
-- duplicate, and is marked with is_placeholder. If its wait may never end, it fails with the cause.

-- Adds the placeholder for a duplicate, with the id that the duplicate would have had.
CREATE FUNCTION :"schema".add_placeholder(new_id uuid, job :"schema".new_job, payload jsonb, holder uuid, clock timestamptz)
    RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO :"schema".open_jobs
        (id, kind, payload, payload_notes, priority, tenant, tenant_from, queue, trace, baggage, parent_id, batch_id,
         created_at, own_run_after, run_after, has_turn)
    VALUES (new_id, job.kind, payload, :notes_of(job), coalesce(job.priority, 0), job.tenant, job.tenant_from, job.queue,
            job.trace, job.baggage, job.parent_id, job.batch_id, clock, clock, :never, false);
    -- fill_dependency replaces this outcome, unless nothing is left of the holder.
    INSERT INTO :"schema".dependencies (job_id, awaited_id, position, type, is_placeholder, kind, state, error)
    VALUES (new_id, holder, 0, 'duplicate', true, job.kind, 'failed',
            format('Job %s, which holds its key, has been deleted, and its outcome is unknown', holder));
END
$$;
GRANT EXECUTE ON FUNCTION :"schema".add_placeholder TO PUBLIC;

-- Ends the placeholders among these locked jobs whose outcome is known, and returns the other jobs.
CREATE FUNCTION :"schema".end_placeholders(ids uuid[], at timestamptz) RETURNS uuid[] LANGUAGE plpgsql AS $$
DECLARE
    ended_ids uuid[];
    batch_ids uuid[];
BEGIN
    -- The users of a tenant can read its jobs, so a job that gets another's result or error has none.
    UPDATE :"schema".open_jobs AS o SET tenant = NULL, trace = :"schema".shared_trace(o.trace, NULL)
    FROM :"schema".dependencies AS d
    WHERE d.job_id = ANY (ids) AND d.step = '' AND d.position = 0 AND d.is_placeholder AND NOT d.final
      AND (d.result <> 'null' AND :"schema".is_one_task(d.kind, o.kind, o.payload_notes)
           OR d.error IS NOT NULL AND NOT d.other_tenant)
      AND o.id BETWEEN d.job_id AND d.job_id AND o.tenant IS NOT NULL AND o.tenant IS DISTINCT FROM coalesce(
          (SELECT j.tenant FROM (:job_by_id(jobs, d.awaited_id)) AS j),
          (SELECT k.tenant FROM :"schema".key_outcome(d.awaited_id) AS k));

    WITH outcome AS MATERIALIZED (
        SELECT d.job_id, CASE WHEN is_dropped THEN 'cancelled' ELSE d.state END AS end_state,
               CASE WHEN NOT is_dropped THEN d.result END AS result,
               CASE WHEN NOT is_dropped THEN d.result_notes END AS result_notes,
               CASE WHEN is_dropped THEN 'It did not run, because a job of another task held its key'
                    WHEN d.other_tenant AND d.state <> 'done' AND NOT d.final
                    THEN 'Its duplicate, a job of another tenant, ended as ' || d.state ELSE d.error END AS error
        FROM :"schema".dependencies AS d CROSS JOIN LATERAL (
            -- The success of another task is not its own.
            SELECT d.state = 'done' AND NOT (SELECT :"schema".is_one_task(d.kind, o.kind, o.payload_notes)
                                             FROM :"schema".open_jobs AS o WHERE o.id = d.job_id)
        ) AS other(is_dropped)
        WHERE d.job_id = ANY (ids) AND d.step = '' AND d.position = 0 AND d.is_placeholder AND d.state IS NOT NULL
    ), ended AS (
        DELETE FROM :"schema".open_jobs AS o USING outcome WHERE o.id BETWEEN outcome.job_id AND outcome.job_id
        RETURNING o.*, outcome.*
    ), kept AS (
        INSERT INTO :"schema".ended_jobs (state, finished_at, run_after, tries, last_error, result, result_notes, :carried_columns)
        SELECT end_state, coalesce(at, greatest(now(), created_at)), own_run_after, tries, error, result, result_notes,
               :carried_columns
        FROM ended
        RETURNING id, batch_id
    )
    SELECT array_agg(kept.id), array_agg(DISTINCT kept.batch_id) INTO ended_ids, batch_ids FROM kept;
    IF ended_ids IS NULL THEN
        RETURN ids;
    END IF;
    :close_batches(batch_ids, cardinality(batch_ids), at);
    RETURN ARRAY(SELECT unnest(ids) EXCEPT SELECT unnest(ended_ids));
END
$$;

-- Makes the placeholders among these jobs fail when the transaction commits. Their holders are not affected.
CREATE FUNCTION :"schema".fail_placeholders(ids uuid[], cause text) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    WITH failed AS (
        UPDATE :"schema".dependencies AS d
        SET state = 'failed', final = true,
            error = format('The batch has stopped waiting for %s, which holds its key: %s. Use another key, or enqueue '
                           'it outside the batch',
                           CASE WHEN d.other_tenant THEN 'a job of another tenant' ELSE 'job ' || d.awaited_id END, cause)
        WHERE d.job_id = ANY (ids) AND d.step = '' AND d.position = 0 AND d.is_placeholder AND d.state IS NULL
        RETURNING d.job_id
    )
    INSERT INTO :"schema".dependency_changes (job_id, is_dependent) SELECT failed.job_id, true FROM failed;
END
$$;

-- Whether a job that has been repeating, or polling its batch, since that time may never stop. The limit and the causes
-- are also in rota.queue.placeholders.
CREATE FUNCTION :"schema".seems_endless(since timestamptz, at timestamptz) RETURNS boolean LANGUAGE sql STABLE AS $$
    SELECT at > since + interval '1 hour'
$$;
GRANT EXECUTE ON FUNCTION :"schema".seems_endless TO PUBLIC;

-- A job has raised rota.Again. That concerns each placeholder that waits for it, also through further duplicates.
CREATE FUNCTION :"schema".holder_repeats() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
DECLARE
    -- Within the lease, so that it is also right for a time that a test has set.
    clock    timestamptz := greatest(OLD.heartbeat_at, least(now(), OLD.lease_until));
    exceeded uuid[];
BEGIN
    WITH RECURSIVE waiting(id) AS (
        SELECT NEW.id
        UNION
        SELECT d.job_id FROM waiting JOIN :"schema".dependencies AS d ON d.awaited_id BETWEEN waiting.id AND waiting.id
        WHERE d.type = 'duplicate' AND d.state IS NULL
    ), placeholders AS (
        SELECT d.job_id, d.repeats_since FROM :"schema".dependencies AS d
        WHERE d.job_id = ANY (ARRAY(SELECT waiting.id FROM waiting)) AND d.step = '' AND d.position = 0
          AND d.is_placeholder AND d.state IS NULL
    ), begun AS (
        UPDATE :"schema".dependencies AS d SET repeats_since = clock
        WHERE d.job_id = ANY (ARRAY(SELECT p.job_id FROM placeholders AS p WHERE p.repeats_since IS NULL))
          AND d.step = '' AND d.position = 0
    )
    SELECT array_agg(p.job_id) INTO exceeded FROM placeholders AS p WHERE :"schema".seems_endless(p.repeats_since, clock);
    IF exceeded IS NOT NULL THEN
        PERFORM :"schema".fail_placeholders(exceeded, 'that job has been repeating with rota.Again for over an hour');
    END IF;
    RETURN NULL;
END
$$;
CREATE TRIGGER holder_repeats AFTER UPDATE OF again_epoch ON :"schema".open_jobs
    FOR EACH ROW WHEN (NEW.awaited AND NEW.again_epoch = NEW.lease_epoch) EXECUTE FUNCTION :"schema".holder_repeats();

-- The job that has added a batch, if it waits for the batch: it keeps polling it, or it waits without a time limit for a
-- signal or a message, which the follow-up may be meant to send.
CREATE FUNCTION :"schema".waiting_creator(of_batch uuid) RETURNS uuid LANGUAGE plpgsql STABLE STRICT AS $$
BEGIN
    RETURN (SELECT o.id FROM :"schema".batches AS b JOIN :"schema".open_jobs AS o ON o.id BETWEEN b.created_by AND b.created_by
            WHERE b.id = of_batch AND b.ended_at IS NULL
              AND (:"schema".seems_endless(b.first_polled_at, b.last_polled_at)
                   OR o.run_after = :never AND o.key_stage IS NULL AND EXISTS (
                       SELECT FROM :"schema".steps AS s
                       WHERE s.job_id = o.id AND s.suspended_epoch = o.lease_epoch AND s.type IN ('wait', 'receive')
                         AND s.state = 'waiting')));
END
$$;

-- A job and the open jobs that wait for it, through dependencies, serial keys and batches that they have added.
CREATE FUNCTION :"schema".jobs_waiting_for(of_job uuid)
    RETURNS TABLE (id uuid, batch_id uuid, serial_key text, serial_turn boolean) LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN QUERY WITH RECURSIVE waiting AS (
        SELECT o.id, o.batch_id, o.serial_key, o.serial_turn FROM :"schema".open_jobs AS o WHERE o.id = of_job
        UNION
        SELECT o.id, o.batch_id, o.serial_key, o.serial_turn FROM waiting CROSS JOIN LATERAL (
            SELECT d.job_id FROM :"schema".dependencies AS d
            WHERE d.awaited_id = waiting.id AND d.state IS NULL AND d.type <> 'spawn' AND NOT d.has_timeout
            UNION ALL
            SELECT n.id FROM :"schema".open_jobs AS n
            WHERE waiting.serial_turn AND n.serial_key = waiting.serial_key AND n.serial_turn IS NULL
            UNION ALL
            SELECT :"schema".waiting_creator(waiting.batch_id)
        ) AS behind JOIN :"schema".open_jobs AS o ON o.id BETWEEN behind.job_id AND behind.job_id)
    SELECT * FROM waiting;
END
$$;

-- Takes a job that has not started out of its batch, and leaves a placeholder in its position.
CREATE FUNCTION :"schema".leave_batch(of_job uuid) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    job    :"schema".open_jobs;
    new_id uuid := left(replace(of_job::text, '-', ''), 16) || :"schema".uuid_v7_tail();
BEGIN
    SELECT * INTO job FROM :"schema".open_jobs AS o WHERE o.id = of_job AND o.batch_id IS NOT NULL FOR NO KEY UPDATE;
    IF NOT FOUND THEN
        RETURN;
    END IF;
    UPDATE :"schema".open_jobs AS o SET batch_id = NULL WHERE o.id = of_job;
    PERFORM :"schema".add_placeholder(
        new_id, jsonb_populate_record(NULL:::"schema".new_job, to_jsonb(job) || jsonb_build_object('needs', job.payload_notes)),
        job.payload, of_job, job.created_at);
END
$$;

-- A job has begun to wait. Fails the placeholders that wait for the creator of their own batch, while it waits for them.
-- A job that its serial key keeps waiting in that way gets a placeholder first, and runs later outside the batch.
CREATE FUNCTION :"schema".break_batch_cycles(of_job uuid) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    batch   uuid;
    creator uuid;
BEGIN
    FOR batch IN SELECT DISTINCT w.batch_id FROM :"schema".jobs_waiting_for(of_job) AS w WHERE w.batch_id IS NOT NULL ORDER BY 1
    LOOP
        creator := :"schema".waiting_creator(batch);
        CONTINUE WHEN creator IS NULL;
        PERFORM :"schema".leave_batch(behind.id) FROM (
            WITH waiting AS (SELECT * FROM :"schema".jobs_waiting_for(creator))
            SELECT w.id FROM waiting AS w
            WHERE w.batch_id = batch AND w.serial_turn IS NULL
              AND w.serial_key IN (SELECT ahead.serial_key FROM waiting AS ahead WHERE ahead.serial_turn)
            ORDER BY w.id
        ) AS behind;
        PERFORM :"schema".fail_placeholders(
            ARRAY(SELECT w.id FROM :"schema".jobs_waiting_for(creator) AS w WHERE w.batch_id = batch),
            'that job waits for the batch, or for a job that does');
    END LOOP;
END
$$;

CREATE FUNCTION :"schema".creator_polls() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
BEGIN
    -- Of two jobs that begin to wait for each other, the second to get this lock sees the cycle.
    PERFORM pg_advisory_xact_lock(hashtextextended(:'schema' || ' batch cycles', 0));
    PERFORM :"schema".break_batch_cycles(NEW.created_by);
    RETURN NULL;
END
$$;
CREATE TRIGGER creator_polls AFTER UPDATE OF last_polled_at ON :"schema".batches
    FOR EACH ROW WHEN (NEW.last_polled_at > NEW.first_polled_at) EXECUTE FUNCTION :"schema".creator_polls();

CREATE FUNCTION :"schema".awaited_job_suspended() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
BEGIN
    -- A job can have very many dependents, so they are read only if a job has added one of the open batches.
    PERFORM FROM :"schema".batches AS b WHERE b.ended_at IS NULL AND b.created_by IS NOT NULL ORDER BY b.id LIMIT 1;
    IF FOUND THEN
        PERFORM :"schema".break_batch_cycles(NEW.id);
    END IF;
    RETURN NULL;
END
$$;
CREATE TRIGGER awaited_job_suspended AFTER UPDATE OF released_as, awaited ON :"schema".open_jobs
    FOR EACH ROW WHEN ((NEW.awaited OR NEW.serial_turn) AND NEW.released_as = 'suspended' AND NEW.state = 'queued')
    EXECUTE FUNCTION :"schema".awaited_job_suspended();
