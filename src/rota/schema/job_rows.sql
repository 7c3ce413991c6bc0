-- Deletes the rows of which a job can have very many: its stream items, steps, messages, rejected values, dependencies,
-- tries and logs.
--
-- A job always disappears at once, so nothing can retry or read half of it. If the transaction has set
-- rota.job_rows_max, as retention does, only that many of these rows go with it. The others are leftovers, which
-- later statements delete. A reader of these tables must therefore check that the job exists.

-- The deleted jobs that may have leftovers.
CREATE TABLE :"schema".deleted_jobs (
    job_id uuid NOT NULL,
    CONSTRAINT deleted_jobs_pkey PRIMARY KEY (job_id)
);

-- Deletes up to rows_max rows of these jobs, and returns their number. If that is lower, none are left.
-- A bitmap scan would read the index entries of all rows first. The rows that others may still update are locked,
-- which keeps their ctids valid.
CREATE FUNCTION :"schema".delete_job_rows(ids uuid[], rows_max bigint) RETURNS bigint
    LANGUAGE plpgsql SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off AS $$
DECLARE
    room bigint := rows_max;
    part tid[];
BEGIN
    part := ARRAY(SELECT ctid FROM :"schema".stream_items WHERE job_id = ANY (ids) LIMIT room);
    DELETE FROM :"schema".stream_items WHERE ctid = ANY (part);
    room := room - cardinality(part);

    part := ARRAY(SELECT ctid FROM :"schema".job_logs WHERE job_id = ANY (ids) LIMIT room);
    DELETE FROM :"schema".job_logs WHERE ctid = ANY (part);
    room := room - cardinality(part);

    part := ARRAY(SELECT ctid FROM :"schema".tries WHERE job_id = ANY (ids) LIMIT room FOR UPDATE);
    DELETE FROM :"schema".tries WHERE ctid = ANY (part);
    room := room - cardinality(part);

    part := ARRAY(SELECT ctid FROM :"schema".messages WHERE job_id = ANY (ids) LIMIT room FOR UPDATE);
    DELETE FROM :"schema".messages WHERE ctid = ANY (part);
    room := room - cardinality(part);

    part := ARRAY(SELECT ctid FROM :"schema".rejected_values WHERE job_id = ANY (ids) LIMIT room);
    DELETE FROM :"schema".rejected_values WHERE ctid = ANY (part);
    room := room - cardinality(part);

    part := ARRAY(SELECT ctid FROM :"schema".recorded_calls WHERE job_id = ANY (ids) LIMIT room FOR UPDATE SKIP LOCKED);
    DELETE FROM :"schema".recorded_calls WHERE ctid = ANY (part);
    room := room - cardinality(part);

    -- Before the steps, because a join would take all of its dependencies with it.
    part := ARRAY(SELECT ctid FROM :"schema".dependencies WHERE job_id = ANY (ids) LIMIT room FOR UPDATE);
    DELETE FROM :"schema".dependencies WHERE ctid = ANY (part);
    room := room - cardinality(part);

    part := ARRAY(SELECT ctid FROM :"schema".steps WHERE job_id = ANY (ids) LIMIT room FOR UPDATE);
    DELETE FROM :"schema".steps WHERE ctid = ANY (part);
    room := room - cardinality(part);

    RETURN rows_max - room;
END
$$;

-- Jobs have left ended_jobs. Those that are open again were retried, and keep their rows.
CREATE FUNCTION :"schema".job_rows_follow() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
DECLARE
    unlimited CONSTANT bigint := 1e18;
    rows_max  bigint := coalesce(nullif(current_setting('rota.job_rows_max', true), '')::bigint, unlimited);
    gone      uuid[] := ARRAY(SELECT d.id FROM deleted AS d
                              WHERE (SELECT true FROM :"schema".open_jobs AS o WHERE o.id = d.id) IS NULL);
BEGIN
    IF cardinality(gone) < (SELECT count(*) FROM deleted) AND EXISTS (SELECT FROM :"schema".hiding_fields) THEN
        -- A retry drops the result, and the next run overwrites the progress.
        PERFORM :"schema".add_removed_fields(d.id, :"schema".field_names(concat(d.result, d.progress)))
        FROM deleted AS d WHERE num_nonnulls(d.result, d.progress) > 0 AND d.id <> ALL (gone);
    END IF;
    IF gone = '{}' THEN
        RETURN NULL;
    END IF;
    DELETE FROM :"schema".removed_fields AS r WHERE r.job_id = ANY (gone);
    IF :"schema".delete_job_rows(gone, rows_max) = rows_max THEN
        INSERT INTO :"schema".deleted_jobs (job_id) SELECT unnest(gone) ON CONFLICT DO NOTHING;
    END IF;
    RETURN NULL;
END
$$;
-- Its name makes it fire first, before the triggers that take locks which workers need.
CREATE TRIGGER job_rows_follow AFTER DELETE ON :"schema".ended_jobs REFERENCING OLD TABLE AS deleted
    FOR EACH STATEMENT EXECUTE FUNCTION :"schema".job_rows_follow();

-- Deletes up to rows_max leftovers of one job, and returns their number. Django's loaddata calls it before it restores
-- a job. A job that has been restored in another way is left alone.
CREATE FUNCTION :"schema".delete_leftovers_of(of_job uuid, rows_max bigint DEFAULT 1e18) RETURNS bigint
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
DECLARE
    removed bigint := 0;
BEGIN
    PERFORM FROM :"schema".deleted_jobs AS d WHERE d.job_id = of_job FOR UPDATE;
    IF NOT FOUND THEN
        RETURN 0;
    END IF;
    IF NOT :"schema".job_exists(of_job) THEN
        removed := :"schema".delete_job_rows(ARRAY[of_job], rows_max);
    END IF;
    IF removed < rows_max THEN
        DELETE FROM :"schema".deleted_jobs AS d WHERE d.job_id = of_job;
    END IF;
    RETURN removed;
END
$$;

-- Deletes up to rows_max leftovers, and returns their number. A finished job counts as one more.
-- It goes job by job, so that no call reads the dead index entries of the jobs that are finished.
CREATE FUNCTION :"schema".delete_leftovers(rows_max integer) RETURNS integer
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET enable_sort = off SET jit = off AS $$
DECLARE
    room    integer := rows_max;
    next_id uuid;
BEGIN
    FOR next_id IN SELECT d.job_id FROM :"schema".deleted_jobs AS d ORDER BY d.job_id FOR UPDATE SKIP LOCKED LOOP
        room := room - :"schema".delete_leftovers_of(next_id, room) - 1;
        IF room <= 0 THEN
            RETURN rows_max;
        END IF;
    END LOOP;
    RETURN rows_max - room;
END
$$;
