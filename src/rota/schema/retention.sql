-- The retention periods, and what is kept of a deleted job because other jobs, or a manual retry, may still ask for it.

-- The periods that processes have asked for. The longest of a setting and a kind applies. See rota.retention.periods.
CREATE TABLE :"schema".retention_periods (
    setting             text             NOT NULL,
    kind                text             NOT NULL,  -- empty for the whole database
    keep_s              double precision NOT NULL,
    origin              text             NOT NULL,  -- task, setting, default or upgrade
    since               timestamptz      NOT NULL,  -- it has been confirmed without a gap from then to seen_at
    seen_at             timestamptz      NOT NULL,
    CONSTRAINT retention_periods_pkey PRIMARY KEY (setting, kind, keep_s)
);

-- The outcome of a deleted job whose forever or throttle key still gives its id to each duplicate. It goes with the key.
CREATE TABLE :"schema".key_outcomes (
    job_id       uuid NOT NULL,
    kind         text NOT NULL,
    tenant       text,
    state        text NOT NULL,
    result       jsonb,
    result_notes text,
    CONSTRAINT key_outcomes_pkey PRIMARY KEY (job_id)
);

-- The deleted jobs that had ended because of a job which still exists, so that a retry of its dependents names them.
CREATE TABLE :"schema".deleted_dependents (
    awaited_id uuid NOT NULL,
    job_id     uuid NOT NULL,
    kind       text NOT NULL,
    tenant     text,
    state      text NOT NULL,
    CONSTRAINT deleted_dependents_pkey PRIMARY KEY (awaited_id, job_id)
);
CREATE INDEX deleted_dependents_job ON :"schema".deleted_dependents (job_id);

-- Jobs have left ended_jobs. Those that are open again were retried.
CREATE FUNCTION :"schema".keep_facts_of_deleted_jobs() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
DECLARE
    -- See job_rows.sql. A job that is deleted by hand takes its result with it.
    is_retention boolean := coalesce(current_setting('rota.job_rows_max', true), '') <> '';
BEGIN
    INSERT INTO :"schema".key_outcomes (job_id, kind, tenant, state, result, result_notes)
    SELECT e.id, e.kind, e.tenant, e.state, e.result, e.result_notes FROM deleted AS e
    WHERE CASE e.dedupe_scope
              WHEN 'forever' THEN (SELECT f.job_id FROM :"schema".forever_keys AS f WHERE f.dedupe_key = e.dedupe_key)
              WHEN 'throttle' THEN (SELECT t.job_id FROM :"schema".throttle_keys AS t WHERE t.dedupe_key = e.dedupe_key)
          END = e.id
      AND (is_retention OR coalesce(e.result, 'null') = 'null')
      AND (SELECT true FROM :"schema".open_jobs AS o WHERE o.id = e.id) IS NULL
    ON CONFLICT DO NOTHING;

    -- These are the jobs that ended_dependents.sql would have found.
    INSERT INTO :"schema".deleted_dependents (awaited_id, job_id, kind, tenant, state)
    SELECT d.awaited_id, e.id, e.kind, e.tenant, e.state
    FROM (SELECT e.id, e.kind, e.state, e.tenant FROM deleted AS e
          WHERE (e.ended_with_dependency OR e.state = 'failed')
            AND (SELECT true FROM :"schema".open_jobs AS o WHERE o.id = e.id) IS NULL OFFSET 0) AS e
    JOIN :"schema".dependencies AS d ON d.job_id BETWEEN e.id AND e.id
    WHERE CASE e.state WHEN 'cancelled' THEN d.cancels ELSE d.final AND d.type = 'join' END
      AND (SELECT true FROM :"schema".jobs AS j WHERE j.id = d.awaited_id LIMIT 1)
    ON CONFLICT DO NOTHING;

    PERFORM FROM :"schema".deleted_dependents AS d ORDER BY d.awaited_id LIMIT 1;
    IF FOUND THEN
        DELETE FROM :"schema".deleted_dependents AS d
        WHERE d.awaited_id = ANY (ARRAY(SELECT e.id FROM deleted AS e))
          AND (SELECT true FROM :"schema".open_jobs AS o WHERE o.id = d.awaited_id) IS NULL;
    END IF;
    RETURN NULL;
END
$$;
-- Its name makes it fire before job_rows_follow, which deletes the dependencies.
CREATE TRIGGER facts_of_deleted_jobs AFTER DELETE ON :"schema".ended_jobs REFERENCING OLD TABLE AS deleted
    FOR EACH STATEMENT EXECUTE FUNCTION :"schema".keep_facts_of_deleted_jobs();

CREATE FUNCTION :"schema".delete_key_outcome() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
BEGIN
    DELETE FROM :"schema".key_outcomes AS k WHERE k.job_id = OLD.job_id;
    RETURN NULL;
END
$$;
CREATE TRIGGER forever_key_deleted AFTER DELETE ON :"schema".forever_keys
    FOR EACH ROW EXECUTE FUNCTION :"schema".delete_key_outcome();
CREATE TRIGGER throttle_key_released AFTER DELETE OR UPDATE OF job_id ON :"schema".throttle_keys
    FOR EACH ROW EXECUTE FUNCTION :"schema".delete_key_outcome();

-- The kept outcome of a deleted job, if there is one.
CREATE FUNCTION :"schema".key_outcome(of_job uuid)
    RETURNS TABLE (kind text, tenant text, state text, error text, result jsonb, result_notes text)
    LANGUAGE sql STABLE AS $$
    SELECT k.kind, k.tenant, k.state, CASE WHEN k.state <> 'done' THEN 'The job has been deleted, together with its error' END,
           k.result, k.result_notes
    FROM :"schema".key_outcomes AS k WHERE k.job_id = of_job
$$;

-- Like key_outcome, for any role that may read the results of jobs. It runs as the owner, so that needs no further grant.
CREATE FUNCTION :"schema".kept_result(of_job uuid)
    RETURNS TABLE (kind text, state text, result jsonb, result_notes text, error text)
    LANGUAGE plpgsql STABLE STRICT SECURITY DEFINER ROWS 1
    SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
DECLARE
    caller name := coalesce(nullif(current_setting('role'), 'none'), session_user);
BEGIN
    RETURN QUERY SELECT k.kind, k.state, k.result, k.result_notes, k.error FROM :"schema".key_outcome(of_job) AS k
    WHERE has_column_privilege(caller, ':"schema".jobs', 'result', 'SELECT');
END
$$;
GRANT EXECUTE ON FUNCTION :"schema".kept_result TO PUBLIC;

-- Whether a job can be waited for: it exists, or its outcome is kept. It runs as the owner, like job_exists.
CREATE FUNCTION :"schema".can_await(of_job uuid) RETURNS boolean
    LANGUAGE plpgsql STABLE STRICT SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
BEGIN
    IF :"schema".job_exists(of_job) THEN
        RETURN true;
    END IF;
    RETURN EXISTS (SELECT FROM :"schema".key_outcome(of_job));
END
$$;
GRANT EXECUTE ON FUNCTION :"schema".can_await TO PUBLIC;
