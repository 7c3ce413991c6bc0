-- The health of exec servers and runners.
--
-- A failure alone proves nothing, because the input may be bad. A machine gets a strike when a call that failed on it
-- succeeds on another. After strikes from three jobs it rests, for that service. Any success of its own clears its record.
-- The functions take one lock before they write, because a success changes the rows of several machines.

-- The machines on which a job's calls have failed. Its retries avoid them.
CREATE TABLE :"schema".machine_failures (
    work      text        NOT NULL,  -- the ID of the job or execution
    pool      text        NOT NULL,  -- exec or runner
    service   text        NOT NULL,  -- for a runner, the job type
    machine   text        NOT NULL,
    call      text        NOT NULL,  -- tells the calls of one job apart
    failed_at timestamptz NOT NULL,
    blamed    boolean     NOT NULL DEFAULT true,  -- false: the call was only interrupted, so it gives no strike
    CONSTRAINT machine_failures_pkey PRIMARY KEY (work, pool, service, machine, call)
);
CREATE INDEX machine_failures_age ON :"schema".machine_failures (failed_at);

-- The machines that have had no success since their last failure.
CREATE TABLE :"schema".failing_machines (
    pool          text        NOT NULL,
    service       text        NOT NULL,
    machine       text        NOT NULL,
    failing_since timestamptz NOT NULL,
    failed_at     timestamptz NOT NULL,
    last_error    text        NOT NULL,
    strikes       text[]      NOT NULL DEFAULT '{}',  -- the work of the first three
    only_tenant   text,  -- if all strikes are one tenant's, it rests only for that tenant
    resting_since timestamptz,
    trials        integer     NOT NULL DEFAULT 0,
    trial_at      timestamptz,  -- when a resting machine may get its next trial job
    refused_at    timestamptz,  -- equals failed_at if the last failure was a refusal, which costs a trial nothing
    CONSTRAINT failing_machines_pkey PRIMARY KEY (pool, service, machine)
);

-- Records a failure. The next trial of a resting machine waits for 30 seconds, doubled by each trial, up to 10 minutes.
-- An empty error stands for a call that was interrupted for an unknown reason. A retry avoids the machine, which is not blamed.
CREATE FUNCTION :"schema".machine_failed(
    of_pool text, of_service text, of_machine text, of_work text, of_call text, error text, at timestamptz
) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    PERFORM pg_advisory_xact_lock(hashtextextended(:'schema' || ' machines', 0));
    INSERT INTO :"schema".machine_failures AS f (work, pool, service, machine, call, failed_at, blamed)
    VALUES (of_work, of_pool, of_service, of_machine, of_call, at, error IS DISTINCT FROM '')
    ON CONFLICT ON CONSTRAINT machine_failures_pkey DO UPDATE SET failed_at = at, blamed = excluded.blamed
    WHERE excluded.blamed OR NOT f.blamed;
    IF error = '' THEN
        RETURN;
    END IF;
    INSERT INTO :"schema".failing_machines AS m (pool, service, machine, failing_since, failed_at, last_error)
    VALUES (of_pool, of_service, of_machine, at, at, left(coalesce(error, ''), 500))
    ON CONFLICT ON CONSTRAINT failing_machines_pkey DO UPDATE
    SET failed_at = at, last_error = excluded.last_error,
        failing_since = least(m.failing_since, at),  -- simultaneous failures get the lock in any order
        trial_at = CASE WHEN m.resting_since IS NOT NULL
                        THEN at + make_interval(secs => least(600, 30 << least(m.trials, 5))) END;
END
$$;

-- Records a failure for which the command did not start.
CREATE FUNCTION :"schema".machine_refused(
    of_pool text, of_service text, of_machine text, of_work text, of_call text, error text, at timestamptz
) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    PERFORM :"schema".machine_failed(of_pool, of_service, of_machine, of_work, of_call, error, at);
    UPDATE :"schema".failing_machines SET refused_at = at WHERE (pool, service, machine) = (of_pool, of_service, of_machine);
END
$$;

-- Records a success: clears this machine's record, and gives a strike to the others on which the call has failed.
CREATE FUNCTION :"schema".machine_succeeded(
    of_pool text, of_service text, of_machine text, of_work text, of_call text, tenant text, at timestamptz
) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    IF NOT EXISTS (SELECT FROM :"schema".machine_failures WHERE work = of_work) AND NOT EXISTS (
        SELECT FROM :"schema".failing_machines WHERE (pool, service, machine) = (of_pool, of_service, of_machine)
    ) THEN
        RETURN;
    END IF;
    IF of_pool = 'runner' THEN
        tenant := nullif(tenant, 'default');  -- the organisation of the sessions that have no tenant
    END IF;
    PERFORM pg_advisory_xact_lock(hashtextextended(:'schema' || ' machines', 0));
    DELETE FROM :"schema".failing_machines WHERE (pool, service, machine) = (of_pool, of_service, of_machine);
    UPDATE :"schema".failing_machines AS m
    SET strikes = (m.strikes || of_work)[:3],
        only_tenant = CASE WHEN m.strikes = '{}' OR m.only_tenant = tenant THEN tenant END,
        resting_since = CASE cardinality(m.strikes) WHEN 2 THEN at ELSE m.resting_since END,
        trial_at = CASE cardinality(m.strikes) WHEN 2 THEN at + interval '30 seconds' ELSE m.trial_at END
    FROM :"schema".machine_failures AS f
    WHERE (f.work, f.pool, f.service, f.call) = (of_work, of_pool, of_service, of_call)
      AND (m.pool, m.service, m.machine) = (f.pool, f.service, f.machine)
      AND f.blamed AND f.failed_at >= m.failing_since AND of_work <> ALL (m.strikes);
END
$$;

-- Returns true to one caller when a resting machine's trial is due. A trial without an outcome lapses after 10 minutes.
CREATE FUNCTION :"schema".begin_machine_trial(of_pool text, of_service text, of_machine text, at timestamptz)
    RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    UPDATE :"schema".failing_machines SET trials = trials + 1, trial_at = at + interval '10 minutes'
    WHERE (pool, service, machine) = (of_pool, of_service, of_machine)
      AND CASE WHEN trial_at <= at THEN pg_try_advisory_xact_lock(hashtextextended(:'schema' || ' machines', 0)) END;
    RETURN FOUND;
END
$$;

-- `rank` of rota.model.machines, for claims.
CREATE FUNCTION :"schema".machine_rank(
    of_pool text, of_service text, of_machine text, of_work text, tenant text, last_try boolean
) RETURNS integer LANGUAGE sql STABLE AS $$
    SELECT CASE WHEN resting AND failed THEN 4 WHEN resting AND last_try THEN 3 WHEN failed THEN 2 ELSE resting::integer END
    FROM (SELECT EXISTS (SELECT FROM :"schema".failing_machines
                         WHERE (pool, service, machine) = (of_pool, of_service, of_machine)
                           AND resting_since IS NOT NULL AND (only_tenant IS NULL OR only_tenant = tenant)) AS resting,
                 EXISTS (SELECT FROM :"schema".machine_failures
                         WHERE (work, pool, service, machine) = (of_work, of_pool, of_service, of_machine)) AS failed
          OFFSET 0) AS facts
$$;

-- Whether a machine is no part of its pool at present. Its record stays, in case it returns. Only workers know the exec
-- servers, so one has left if a worker has reported since its last failure, and no running worker is connected to it.
CREATE FUNCTION :"schema".machine_has_left(of_pool text, of_machine text, failed_at timestamptz, live_s double precision)
    RETURNS boolean LANGUAGE sql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
    SELECT CASE of_pool
        WHEN 'runner' THEN NOT EXISTS (SELECT FROM :"schema".connected_runners WHERE runner_id = of_machine)
        ELSE (SELECT max(seen_at) > failed_at AND NOT bool_or(facts -> 'exec_machines' ? of_machine)
              FROM :"schema".servers WHERE seen_at >= now() - make_interval(secs => live_s)) IS TRUE END
$$;
GRANT EXECUTE ON FUNCTION :"schema".machine_has_left TO PUBLIC;
