-- Tracebacks of failed tries, error groups, and the jobs that follow a failure.
--
-- Triggers maintain the groups and enqueue on_failure jobs, so that no statement that fails or deletes a job can miss
-- them. They run with the privileges of the schema's owner, so workers and gateways need no grant on the tables below.
-- Nothing in them waits for a lock. Their settings keep a plan that was cached while a table was empty from scanning it.

-- One row for each job and each cause for which one of its tries failed. Only the transaction that holds the job's row
-- writes it. Here and in error_counts, the tenant '' stands for none, so that one index condition finds both.
CREATE TABLE :"schema".job_errors (
    job_id              uuid        NOT NULL,
    epoch               bigint      NOT NULL,  -- of the last try with this cause
    tries               integer     NOT NULL,
    latest              boolean     NOT NULL,  -- the job's last failed try had this cause
    failed              boolean     NOT NULL,  -- and the job is in the state failed
    fingerprint         text        NOT NULL,
    tenant              text        NOT NULL,
    CONSTRAINT job_errors_pkey PRIMARY KEY (job_id, fingerprint)
) WITH (autovacuum_vacuum_scale_factor = 0.02, autovacuum_vacuum_threshold = 5000);
CREATE INDEX job_errors_group ON :"schema".job_errors (fingerprint, job_id);
CREATE INDEX job_errors_tenant ON :"schema".job_errors (fingerprint, tenant, job_id);
CREATE INDEX job_errors_failed ON :"schema".job_errors (fingerprint, job_id) WHERE failed;

-- The sums of job_errors by fingerprint and tenant. A group can have several rows, which readers add up: a writer updates
-- a row of the current second that is not locked, or else adds one and merges the unlocked rows. The second keeps
-- writers from reading ever more versions of a row while an old snapshot, such as a backup's, prevents their removal.
CREATE TABLE :"schema".error_counts (
    tries         bigint      NOT NULL,
    failed        bigint      NOT NULL,
    first_seen_at timestamptz,  -- null, like the sample, in a row that only subtracts
    last_seen_at  timestamptz,
    written_s     bigint      NOT NULL DEFAULT floor(date_part('epoch', clock_timestamp())),
    announced     boolean     NOT NULL DEFAULT false,  -- alert_new_error_group has been called
    fingerprint   text        NOT NULL,
    tenant        text        NOT NULL,
    kind          text,
    error_class   text,
    error         text,  -- a sample: the last one
    id            uuid        NOT NULL DEFAULT gen_random_uuid(),
    totalled      boolean     NOT NULL DEFAULT false,  -- error_totals includes this row
    CONSTRAINT error_counts_pkey PRIMARY KEY (fingerprint, tenant, written_s, id)
) WITH (fillfactor = 70, autovacuum_vacuum_threshold = 500, autovacuum_vacuum_scale_factor = 0.02);
CREATE INDEX error_counts_tenant ON :"schema".error_counts (tenant);
CREATE INDEX error_counts_untotalled ON :"schema".error_counts (fingerprint) WHERE NOT totalled;

-- The on_failure options of each worker process that has any: {"build": "mark_build_failed"}. A failed job is looked up
-- by the worker that ran its last try, so it does not matter who fails it, or what other versions of the program declare.
-- A kind that declares a priority is stored with it: ["mark_build_failed", 15].
CREATE TABLE :"schema".failure_handlers (
    holder              text        NOT NULL,
    kinds               jsonb       NOT NULL,
    seen_at             timestamptz NOT NULL,
    CONSTRAINT failure_handlers_pkey PRIMARY KEY (holder)
);

-- The sums of the totalled rows of error_counts. Readers add the other rows, so a failing job updates no shared total.
-- A group has one row, and one more for each subtraction since the last rollup.
CREATE TABLE :"schema".error_totals (
    tries bigint NOT NULL,
    failed bigint NOT NULL,
    first_seen_at timestamptz,  -- null, like the next three, in a row that only subtracts
    last_seen_at timestamptz,
    last_tenant text,  -- whose row in error_counts has the latest sample
    kind text,
    fingerprint text NOT NULL,
    id uuid NOT NULL DEFAULT gen_random_uuid(),
    PRIMARY KEY (fingerprint, id)
) WITH (autovacuum_vacuum_threshold = 500, autovacuum_vacuum_scale_factor = 0.02);

-- Identifies a cause of failure within a kind. rota.queue.failures.fingerprint computes the same.
CREATE FUNCTION :"schema".fingerprint(kind text, error_class text, cause text) RETURNS text
    LANGUAGE plpgsql STABLE PARALLEL SAFE AS $function$
BEGIN
    RETURN left(encode(sha256(convert_to(concat(kind, E'\n', error_class, E'\n', cause), 'UTF8')), 'hex'), 16);
END
$function$;

-- Classifies a failure of which only the error text is known, such as that of a runner's job.
-- Quoted text, and words with a digit, an @ or a slash, are ignored.
CREATE FUNCTION :"schema".classify_error(kind text, error text, OUT error_class text, OUT fingerprint text)
    LANGUAGE plpgsql STABLE PARALLEL SAFE AS $function$
DECLARE
    cause text := '';
BEGIN
    IF error LIKE 'The lease ran out%' THEN
        error_class := 'LeaseExpired';
    ELSE
        IF error LIKE '%:%)' THEN
            error_class := substring(left(error, 200) FROM '^[A-Z][A-Za-z0-9_]*(?=: | \()');
        END IF;
        cause := regexp_replace(left(error, 1000), ' ''[^'']*''|"[^"]*"', ' #', 'g');
        cause := left(regexp_replace(cause, '([ ,]*[!-~]*[0-9@/#][!-~]*)+', ' #', 'g'), 200);
    END IF;
    fingerprint := :"schema".fingerprint(kind, error_class, cause);
END
$function$;

-- The two moments at which Rota raises an alert.
CREATE FUNCTION :"schema".alert_job_failed(tenant text, kind text, data jsonb, at timestamptz) RETURNS void
    LANGUAGE plpgsql VOLATILE AS $function$
BEGIN
    IF kind <> 'rota.webhook' THEN
        PERFORM :"schema".webhook_alert('rota.job.failed', kind, data, tenant);
        RETURN;
    END IF;
    -- A delivery is still pending here only if a crash ended its last try, which no later claim would log.
    WITH failed AS (
        UPDATE :"schema".webhook_event_deliveries AS d SET state = 'failed', changed_at = now()
        WHERE d.id = (SELECT own.id FROM :"schema".webhook_event_deliveries AS own
                      WHERE own.id = (SELECT :"schema".webhook_delivery_of(e.payload) FROM :"schema".ended_jobs AS e
                                      WHERE e.id = (data ->> 'job_id')::uuid)
                        AND own.job_id = (data ->> 'job_id')::uuid AND :unindexed(own.state) = 'pending'
                      FOR NO KEY UPDATE SKIP LOCKED)
        RETURNING d.id, d.target_id, d.job_id
    )
    INSERT INTO :"schema".webhook_tries (delivery_id, target_id, started_at, error)
    SELECT failed.id, failed.target_id, y.started_at,
           'The worker stopped during this try; the target may have received the request'
    FROM failed JOIN :"schema".tries AS y ON y.job_id BETWEEN failed.job_id AND failed.job_id
    WHERE y.ended IN ('lost', 'fenced')
    ON CONFLICT DO NOTHING;
END
$function$;

CREATE FUNCTION :"schema".alert_new_error_group(tenant text, kind text, data jsonb, at timestamptz)
    RETURNS void
    LANGUAGE plpgsql VOLATILE AS $function$
BEGIN
    IF kind <> 'rota.webhook' THEN
        PERFORM :"schema".webhook_alert('rota.error_group.created', kind, data, tenant);
    END IF;
END
$function$;

-- Whether this transaction is the one to announce a group. Of two that meet a new group at once, the one that does not
-- get the lock leaves it to the other. The lock table is small and shared, so a transaction takes at most 50 locks, and
-- risks a duplicate alert after that.
CREATE FUNCTION :"schema".may_announce(fingerprint text, tenant text) RETURNS boolean
    LANGUAGE plpgsql VOLATILE AS $function$
DECLARE
    locks integer := coalesce(nullif(current_setting('rota.error_group_locks', true), ''), '0');
BEGIN
    PERFORM set_config('rota.error_group_locks', (locks + 1)::text, true);
    RETURN locks >= 50
        OR pg_try_advisory_xact_lock(hashtextextended(:'schema' || ' errors ' || fingerprint || tenant, 0));
END
$function$;

-- Replaces the unlocked rows of a group by their sum, and returns that row. If the sum is zero, there is none. The new
-- row is not totalled, so the totalled ones that it replaces are subtracted from error_totals.
CREATE FUNCTION :"schema".merge_error_counts(of_fingerprint text, of_tenant text) RETURNS SETOF :"schema".error_counts
    LANGUAGE plpgsql VOLATILE SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan
    AS $function$
BEGIN
    RETURN QUERY
    WITH merged AS (
        DELETE FROM :"schema".error_counts AS c WHERE c.ctid = ANY (ARRAY(
            SELECT free.ctid FROM :"schema".error_counts AS free
            WHERE free.fingerprint = of_fingerprint AND free.tenant = of_tenant FOR UPDATE SKIP LOCKED))
        RETURNING c.*
    ), subtracted AS (
        INSERT INTO :"schema".error_totals (tries, failed, fingerprint)
        SELECT -tries, -failed, fingerprint FROM merged WHERE totalled
    )
    INSERT INTO :"schema".error_counts
        (tries, failed, first_seen_at, last_seen_at, announced, fingerprint, tenant, kind, error_class, error)
    SELECT sum(tries), sum(failed), min(first_seen_at), max(last_seen_at), bool_or(announced), of_fingerprint, of_tenant,
           max(kind), max(error_class), (array_agg(error ORDER BY last_seen_at DESC NULLS LAST))[1]
    FROM merged HAVING sum(tries) <> 0 OR sum(failed) <> 0
    RETURNING *;
END
$function$;

-- Adds a failed try to its group. `final` means that the job has failed for good.
CREATE FUNCTION :"schema".count_failure(
    job_id uuid, epoch bigint, kind text, tenant text, fingerprint text, error_class text, error text, at timestamptz,
    final boolean
) RETURNS void
    LANGUAGE plpgsql VOLATILE AS $function$
#variable_conflict use_variable
DECLARE
    whose  text := coalesce(tenant, '');
    sample text := left(error, 500);
    now_s  bigint := floor(date_part('epoch', clock_timestamp()));
    taken  uuid;
    known  boolean;
BEGIN
    IF epoch > 1 THEN
        UPDATE :"schema".job_errors AS e SET latest = false
        WHERE e.job_id = job_id AND e.latest AND e.fingerprint <> fingerprint;
    END IF;
    INSERT INTO :"schema".job_errors AS e (job_id, epoch, tries, latest, failed, fingerprint, tenant)
    VALUES (job_id, epoch, 1, true, final, fingerprint, whose)
    ON CONFLICT ON CONSTRAINT job_errors_pkey
    DO UPDATE SET epoch = EXCLUDED.epoch, tries = e.tries + 1, latest = true, failed = EXCLUDED.failed;

    UPDATE :"schema".error_counts AS c
    SET tries = c.tries + 1, failed = c.failed + final::integer, first_seen_at = least(c.first_seen_at, at),
        last_seen_at = greatest(c.last_seen_at, at), kind = kind, error_class = error_class, error = sample
    WHERE c.ctid = (SELECT free.ctid FROM :"schema".error_counts AS free
                    WHERE free.fingerprint = fingerprint AND free.tenant = whose AND free.written_s = now_s
                    LIMIT 1 FOR UPDATE SKIP LOCKED)
    RETURNING c.id, c.announced INTO taken, known;
    IF NOT FOUND THEN
        INSERT INTO :"schema".error_counts
            (tries, failed, first_seen_at, last_seen_at, fingerprint, tenant, kind, error_class, error)
        VALUES (1, final::integer, at, at, fingerprint, whose, kind, error_class, sample);
        SELECT c.id, c.announced INTO taken, known FROM :"schema".merge_error_counts(fingerprint, whose) AS c;
    END IF;

    IF known OR NOT :"schema".may_announce(fingerprint, whose) THEN
        RETURN;
    END IF;
    IF NOT EXISTS (SELECT FROM :"schema".error_counts AS c
                   WHERE c.fingerprint = fingerprint AND c.tenant = whose AND c.announced) THEN
        PERFORM :"schema".alert_new_error_group(tenant, kind, jsonb_build_object(
            'job_id', job_id, 'kind', kind, 'tenant', tenant, 'error', error, 'error_class', error_class,
            'fingerprint', fingerprint, 'first_seen_at', at), at);
    END IF;
    UPDATE :"schema".error_counts AS c SET announced = true
    WHERE c.fingerprint = fingerprint AND c.tenant = whose AND c.id = taken;
END
$function$;

-- Counts a failed try that did not fail its job. job_failed counts the others.
CREATE FUNCTION :"schema".try_failed() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off AS $$
DECLARE
    job record;
BEGIN
    FOR job IN SELECT j.kind, j.progress, :short_tenant(j.tenant) AS tenant FROM :"schema".jobs AS j
               WHERE j.id = NEW.job_id AND :unindexed(j.state) <> 'failed' LOOP
        PERFORM :"schema".count_failure(NEW.job_id, NEW.epoch, job.kind, job.tenant, NEW.fingerprint, NEW.error_class,
                                   NEW.error, NEW.ended_at, false);
        INSERT INTO :"schema".ended_changes (finished_at, jobs, charted, kind, state, tenant, retried)
        VALUES (NEW.ended_at, 0, true, job.kind, 'queued', job.tenant, 1);
        IF job.progress IS NOT NULL AND EXISTS (SELECT FROM :"schema".hiding_fields) THEN
            -- The next try overwrites it.
            PERFORM :"schema".add_removed_fields(NEW.job_id, :"schema".field_names(job.progress::text));
        END IF;
    END LOOP;
    RETURN NULL;
END
$$;
CREATE TRIGGER try_failed AFTER INSERT ON :"schema".tries
    FOR EACH ROW WHEN (NEW.fingerprint IS NOT NULL) EXECUTE FUNCTION :"schema".try_failed();

-- Counts a job that has failed for good, raises the alert, and enqueues the on_failure job of its kind.
CREATE FUNCTION :"schema".job_failed() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER
    SET search_path = pg_catalog, pg_temp SET enable_seqscan = off SET jit = off SET timezone = 'UTC' AS $function$
DECLARE
    cause   record;
    failure jsonb;
    handler jsonb;
    omitted boolean;
    added   uuid;
BEGIN
    -- The failure of the duplicate that did its work has been reported.
    IF EXISTS (SELECT FROM :"schema".dependencies AS d WHERE d.job_id = NEW.id AND d.step = '' AND d.position = 0) THEN
        RETURN NULL;
    END IF;
    SELECT t.error_class, t.fingerprint INTO cause FROM :"schema".tries AS t
    WHERE t.job_id = NEW.id AND t.epoch = NEW.lease_epoch AND t.fingerprint IS NOT NULL;
    IF NOT FOUND THEN
        SELECT c.error_class, c.fingerprint INTO cause FROM :"schema".classify_error(NEW.kind, NEW.last_error) AS c;
    END IF;
    PERFORM :"schema".count_failure(NEW.id, NEW.lease_epoch, NEW.kind, NEW.tenant, cause.fingerprint,
                                    cause.error_class, NEW.last_error, NEW.finished_at, true);
    failure := jsonb_build_object(
        'job_id', NEW.id, 'kind', NEW.kind, 'tenant', NEW.tenant, 'error', coalesce(NEW.last_error, ''),
        'error_class', cause.error_class, 'fingerprint', cause.fingerprint, 'tries', NEW.tries,
        'failed_at', NEW.finished_at);
    PERFORM :"schema".alert_job_failed(NEW.tenant, NEW.kind, failure, NEW.finished_at);

    SELECT h.kinds -> NEW.kind INTO handler FROM :"schema".failure_handlers AS h WHERE h.holder = NEW.leased_by;
    -- The limits are CHAIN_MAX and PAYLOAD_BYTES_MAX of rota.queue.failures.
    IF handler IS NOT NULL AND NEW.payload #> '{payload,payload,failed_at}' IS NULL THEN
        omitted := octet_length(NEW.payload::text) > 1048576;
        added := :"schema".add_plain_job(
            CASE jsonb_typeof(handler) WHEN 'array' THEN handler ->> 0 ELSE handler #>> '{}' END,
            failure || jsonb_build_object('payload', CASE WHEN NOT omitted THEN NEW.payload END,
                                          'payload_omitted', omitted),
            priority => coalesce((handler ->> 1)::integer, NEW.priority),
            tenant => NEW.tenant, trace => NEW.trace, parent_id => NEW.id,
            -- A time that a test has set is passed on. Otherwise, ids follow the clock and not the transaction's start.
            at => nullif(NEW.finished_at, now()));
        UPDATE :"schema".open_jobs AS o SET tenant_from = NEW.tenant_from, baggage = NEW.baggage
        WHERE o.id = added AND num_nonnulls(NEW.tenant_from, NEW.baggage) > 0;
        UPDATE :"schema".tries AS t SET undo_jobs = t.undo_jobs || added WHERE t.job_id = NEW.id AND t.epoch = NEW.lease_epoch;
    END IF;
    RETURN NULL;
END
$function$;
CREATE TRIGGER job_failed AFTER INSERT ON :"schema".ended_jobs
    FOR EACH ROW WHEN (NEW.state = 'failed') EXECUTE FUNCTION :"schema".job_failed();

-- Updates the groups after these jobs have left ended_jobs. A job that is open again was retried, and stays in its
-- groups. A group is deleted with its last job.
CREATE FUNCTION :"schema".forget_job_errors(ids uuid[]) RETURNS void
    LANGUAGE plpgsql VOLATILE AS $function$
BEGIN
    WITH listed AS MATERIALIZED (
        SELECT e.*, EXISTS (SELECT FROM :"schema".open_jobs AS o WHERE o.id BETWEEN e.job_id AND e.job_id) AS retried
        FROM :"schema".job_errors AS e WHERE e.job_id = ANY (ids)
    ), deleted AS (
        DELETE FROM :"schema".job_errors AS e
        WHERE e.job_id = ANY (ARRAY(SELECT job_id FROM listed WHERE NOT retried))
    ), reopened AS (
        UPDATE :"schema".job_errors AS e SET failed = false
        WHERE e.job_id = ANY (ARRAY(SELECT job_id FROM listed WHERE retried AND failed))
    )
    INSERT INTO :"schema".error_counts (tries, failed, fingerprint, tenant)
    SELECT -sum(CASE WHEN retried THEN 0 ELSE tries END), -sum(failed::integer), fingerprint, tenant
    FROM listed GROUP BY fingerprint, tenant;
    IF NOT FOUND THEN
        RETURN;
    END IF;
    -- This includes subtractions that an earlier call could not merge, because rows were locked.
    PERFORM :"schema".merge_error_counts(reduced.fingerprint, reduced.tenant)
    FROM (SELECT DISTINCT fingerprint, tenant FROM :"schema".error_counts WHERE tries <= 0) AS reduced;
END
$function$;

CREATE FUNCTION :"schema".jobs_deleted() RETURNS trigger
    LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp SET plan_cache_mode = force_custom_plan
    AS $function$
BEGIN
    -- A job that succeeded at its first try is in no group.
    PERFORM :"schema".forget_job_errors(array_agg(d.id)) FROM deleted AS d
    WHERE d.state <> 'done' OR d.lease_epoch > 1 OR d.last_error IS NOT NULL HAVING count(*) > 0;
    RETURN NULL;
END
$function$;
CREATE TRIGGER jobs_deleted AFTER DELETE ON :"schema".ended_jobs REFERENCING OLD TABLE AS deleted
    FOR EACH STATEMENT EXECUTE FUNCTION :"schema".jobs_deleted();

-- Adds up to `rows_max` unlocked rows of error_counts to error_totals, and returns whether there may be more. Only
-- roll_up calls it, under its lock. A totalled row gets the second 0, so that count_failure does not update it.
CREATE FUNCTION :"schema".total_errors(rows_max integer) RETURNS boolean
    LANGUAGE plpgsql VOLATILE SET enable_seqscan = off SET jit = off AS $function$
DECLARE
    more boolean;
BEGIN
    WITH added AS (
        UPDATE :"schema".error_counts AS c SET totalled = true, written_s = 0 WHERE c.ctid = ANY (ARRAY(
            SELECT free.ctid FROM :"schema".error_counts AS free WHERE NOT free.totalled
            LIMIT rows_max FOR UPDATE SKIP LOCKED))
        RETURNING c.tries, c.failed, c.first_seen_at, c.last_seen_at, c.tenant, c.kind, c.fingerprint
    ), replaced AS (
        DELETE FROM :"schema".error_totals AS t WHERE t.fingerprint = ANY (ARRAY(
            SELECT fingerprint FROM added
            UNION SELECT fingerprint FROM :"schema".error_totals WHERE last_seen_at IS NULL))
        RETURNING t.tries, t.failed, t.first_seen_at, t.last_seen_at, t.last_tenant, t.kind, t.fingerprint
    ), summed AS (
        INSERT INTO :"schema".error_totals (tries, failed, first_seen_at, last_seen_at, last_tenant, kind, fingerprint)
        SELECT sum(tries), sum(failed), min(first_seen_at), max(last_seen_at),
               (array_agg(tenant ORDER BY last_seen_at DESC NULLS LAST))[1], max(kind), fingerprint
        FROM (TABLE added UNION ALL TABLE replaced) AS part
        GROUP BY fingerprint HAVING sum(tries) <> 0 OR sum(failed) <> 0
    )
    SELECT count(*) = rows_max INTO more FROM added;
    RETURN more;
END
$function$;
