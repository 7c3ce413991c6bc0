-- Creates a runner job unless its idempotency key exists, and notifies the gateways. If the execution is a queue job,
-- the epoch of its current try is recorded, and the reaper cancels the runner job when that try has ended. This
-- includes a try that ended while the request was in flight.
-- The font-set key of a job that requires labels is stored behind the number 1e9, which `runner_fits` skips in every
-- running gateway. Labels do not fit into a notification, so gateways poll for them.
-- Parameters: $1 id uuid, $2 idempotency key text, $3 target text, $4 org_id text, $5 job type text, $6 priority
--   integer, $7 spec jsonb, $8 execution_id text, $9 runtime digest text or null, $10 minimum font-set version text or
--   null, $11 its version key numeric[] or null, $12 output_bytes_max bigint, $13 timeout_s integer, $14 idle_s
--   integer, $15 one_shot boolean, $16 max_tries integer, $17 trace text or null, $18 price numeric, $19 its
--   units jsonb, $20 the engine's lease_s integer or null, $21 template tag text or null, $22 work key text or
--   null, $23 required labels text[], $24 preferred labels text[], $25 last_try boolean, $26 counts_backlog boolean,
--   $27 now timestamptz or null.
-- Rows: id, if the job was created. Otherwise read the existing job by key; if there is none, the organisation is
--   disabled.
-- Locks: an insert that conflicts with an uncommitted one waits for that transaction.
-- Index: runner_jobs_key, runner_jobs_execution, open_jobs_pkey, ended_jobs_pkey, disabled_organisations_pkey.
WITH clock AS MATERIALIZED (
    SELECT coalesce($27::timestamptz, now()) AS now
), execution AS (
    SELECT j.id, j.lease_epoch, j.tries FROM :"schema".jobs AS j
    WHERE j.id = CASE WHEN $8::text ~ '^[0-9a-f]{8}-([0-9a-f]{4}-){3}[0-9a-f]{12}$' THEN $8::text::uuid END
      AND :unindexed(j.place) = 'worker'
), made AS (
    INSERT INTO :"schema".runner_jobs AS r
        (job_id, idempotency_key, execution_id, execution_job, execution_epoch, runtime_digest, fontset_version,
         fontset_key, output_bytes_max, timeout_s, idle_s, one_shot, created_at, price, units, engine_lease_s,
         engine_until, template, work_key, required_labels, preferred_labels, last_try, counts_backlog, refusing_builds)
    SELECT $1, $2, $8, (SELECT execution.id FROM execution), (SELECT execution.lease_epoch FROM execution), $9, $10,
           CASE WHEN cardinality($23::text[]) = 0 THEN $11::numeric[] ELSE 1e9 || $11::numeric[] END,
           $12, $13, $14, $15, clock.now, $18, $19, $20::integer, clock.now + make_interval(secs => $20::integer),
           $21, $22, $23, $24::text[], $25, $26, :"schema".builds_to_avoid($8, (SELECT execution.lease_epoch FROM execution), $22)
    FROM clock WHERE NOT EXISTS (SELECT FROM :"schema".disabled_organisations AS d WHERE d.org_id = $4)
    ON CONFLICT (idempotency_key) DO NOTHING
    RETURNING r.job_id
), job AS (
    INSERT INTO :"schema".open_jobs
        (id, kind, payload, priority, tenant, run_after, max_tries, trace, place, execution_id, created_at)
    SELECT made.job_id, $5, $7, $6, $4, clock.now, $16, $17, $3, $8, clock.now FROM made CROSS JOIN clock
), audited AS (
    INSERT INTO :"schema".runner_audit (at, org_id, event, job_id, detail)
    SELECT clock.now, $4, 'job created', made.job_id, $5 || ' for ' || $3 FROM made CROSS JOIN clock
)
SELECT made.job_id AS id,
       (SELECT :"schema".supersede_sessions(e.id, e.tries, $5, $22, clock.now) FROM execution AS e CROSS JOIN clock),
       pg_notify(:'schema' || '_runners', CASE
    WHEN cardinality($23 || $24) > 0 THEN 'labelled:'
    ELSE 'job:' || json_build_array($3::text, $4::text, $5::text, $9::text, $10::text, $12::bigint, 1) END) FROM made
