-- Writes a pass and makes sure that it has an open run. A run that is waiting for its scheduled time is moved, and if
-- there is no open run, one is added. A run that has started, is due, or is waiting for another reason is unchanged.
-- Parameters: $1 name text, $2 schedule text, $3 priority integer, $4 due_at timestamptz, $5 extra boolean, $6 schedule
--   text and $7 due_at timestamptz as the caller read them (null: the pass did not exist), $8 now timestamptz or null,
--   $9 expires_s float8 or null.
-- Rows: one with the name if the pass was still as the caller read it. Otherwise none, and nothing is written.
-- Locks: the row of the pass, then its run.
-- Index: passes_pkey, open_jobs_open_key.
WITH clock AS MATERIALIZED (
    SELECT coalesce($8::timestamptz, now()) AS now
), put AS (
    INSERT INTO :"schema".passes AS p (name, schedule, priority, due_at, created_at, extra, expires_s)
    SELECT $1, $2, $3, $4::timestamptz, clock.now, $5, $9::float8 FROM clock
    ON CONFLICT (name) DO UPDATE
        SET schedule = EXCLUDED.schedule, priority = EXCLUDED.priority, due_at = EXCLUDED.due_at,
            extra = EXCLUDED.extra, expires_s = EXCLUDED.expires_s, missing_since = NULL, removed_at = NULL
        WHERE p.schedule = $6::text AND p.due_at = $7::timestamptz
    RETURNING p.name, p.due_at, p.priority, p.due_at + make_interval(secs => p.expires_s) AS expires_at,
              jsonb_build_object('due_at', to_char(p.due_at AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS.US"Z"')) AS payload
), moved AS (
    UPDATE :"schema".open_jobs AS j
    SET run_after = put.due_at, priority = put.priority, expires_at = put.expires_at, payload = put.payload
    FROM put CROSS JOIN clock
    WHERE j.dedupe_scope = 'open' AND j.dedupe_key = 'pass:' || put.name
      AND j.state = 'queued' AND j.run_after = $7::timestamptz AND j.run_after > clock.now
), added AS (
    -- If a run is already open, this returns it instead of adding one.
    SELECT job.id FROM put CROSS JOIN clock CROSS JOIN LATERAL :"schema".add_job(
        jsonb_build_object('kind', put.name, 'priority', put.priority, 'run_after', put.due_at, 'expires_at', put.expires_at,
                           'dedupe_key', 'pass:' || put.name, 'dedupe_scope', 'open'),
        put.payload, clock.now) AS job
)
SELECT put.name, (SELECT count(*) FROM added) AS runs FROM put
