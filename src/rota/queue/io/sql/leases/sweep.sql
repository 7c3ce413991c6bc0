-- Ends expired leases. The job is requeued, or cancelled if that was requested. It does not matter whether the process
-- that held the lease is alive. A job fails if it has started at most once (record_start.sql), or if it was on its last
-- try and is to blame by the rules and limits of queue/crashes.py. Otherwise a last try is not counted,
-- unless it is the only try of a job of a strict kind.
-- A run that has finished a step counts as the first try and the first crash.
-- It also ends jobs whose worker has not responded to a cancellation within the grace period (requesting one does not
-- change the lease). The leases of runners are left to the gateways.
-- A prefetched job (prefetch.sql) whose lease was never renewed may not have started, so its try is not counted.
-- One that waited in Celery's worker (prefetch_epoch) has not started, so it keeps its deadline and counts no crash.
-- One whose worker was shutting down (mark_shutdown.sql) counts neither a try nor a crash.
-- One that shared a call with other jobs counts a crash but no try, and its next chunk is half as large.
-- Only a worker that runs a job's kind may fail it. Other workers leave a job on its last try leased.
-- A job with a queued-scope key may have to wait for an uncommitted duplicate, so it is only reported, with the state
-- leased. The caller then sweeps it separately, with $only_job.
-- With $outage_grace_s, an expired lease first gets a grace period, unless it has had one: see
-- worker/recovery/outage_grace.py.
-- Parameters: $limit integer, $grace_s float8 (of a cancelled job), $outage_grace_s float8 (0: none), $takes text[]
--   (the kinds that this worker runs; null: all), $strict text[] (the strict ones among them), $now timestamptz or
--   null.
--   $only_job uuid (null: all), $had_duplicate boolean: a unique violation has shown that a duplicate of that job was
--   queued, even if it has been claimed since.
-- Rows, in id order: id, kind, epoch (of the lease that ended), holder, new state, tries, batch_id.
-- Locks: the rows, FOR UPDATE SKIP LOCKED, so a row that its worker is writing is skipped.
-- Index: open_jobs_lease and open_jobs_cancel to find, open_jobs_pkey to write (for BETWEEN, see finish.sql);
--   tries_lost; steps_pkey.
WITH clock AS MATERIALIZED (
    SELECT coalesce($now::timestamptz, now()) AS now
), spared AS (
    UPDATE :"schema".open_jobs AS j
    SET grace_until = (SELECT clock.now FROM clock) + make_interval(secs => $outage_grace_s)
    WHERE $outage_grace_s::double precision > 0 AND j.id = ANY (ARRAY(
        SELECT o.id FROM :"schema".open_jobs AS o
        WHERE o.state = 'leased' AND o.place = 'worker' AND o.lease_until < (SELECT clock.now FROM clock)
          AND o.cancel_asked_at IS NULL AND (o.grace_until >= o.lease_until) IS NOT TRUE
        FOR NO KEY UPDATE SKIP LOCKED))
), ran_out AS MATERIALIZED (
    SELECT o.id, o.kind, o.lease_epoch, o.leased_by, o.tries, o.max_tries, o.lease_until, o.cancel_asked_at,
           o.last_error, o.dedupe_scope, o.started_at, o.heartbeat_at, o.batch_id,
           o.crashes, o.solo_crashes, o.solo_epoch, o.once_epoch, o.redeliveries, o.chunk_size,
           o.prefetch_epoch = o.lease_epoch AND o.once_epoch IS NULL AS unstarted,
           o.lease_epoch IN (o.prefetch_epoch, o.interrupted_epoch) AND o.once_epoch IS NULL AS excused
    FROM :"schema".open_jobs AS o
    WHERE o.state = 'leased' AND o.place = 'worker' AND o.lease_until < (SELECT clock.now FROM clock)
      AND ($only_job::uuid IS NULL OR o.id = $only_job)
      AND ($takes::text[] IS NULL OR o.kind = ANY ($takes) OR o.tries < coalesce(o.max_tries, 1)
           OR o.cancel_asked_at IS NOT NULL)
      AND CASE WHEN o.grace_until >= o.lease_until THEN o.grace_until < (SELECT clock.now FROM clock)
               ELSE $outage_grace_s = 0 END
    ORDER BY o.lease_until LIMIT $limit FOR UPDATE SKIP LOCKED
), unanswered AS MATERIALIZED (
    SELECT o.id, o.kind, o.lease_epoch, o.leased_by, o.tries, o.max_tries, o.lease_until, o.cancel_asked_at,
           o.last_error, o.dedupe_scope, o.started_at, o.heartbeat_at, o.batch_id,
           o.crashes, o.solo_crashes, o.solo_epoch, o.once_epoch, o.redeliveries, o.chunk_size,
           o.prefetch_epoch = o.lease_epoch AND o.once_epoch IS NULL AS unstarted,
           o.lease_epoch IN (o.prefetch_epoch, o.interrupted_epoch) AND o.once_epoch IS NULL AS excused
    FROM :"schema".open_jobs AS o
    WHERE :unindexed(o.state) = 'leased' AND o.place = 'worker' AND o.cancel_asked_at IS NOT NULL
      AND o.cancel_asked_at < (SELECT clock.now FROM clock) - make_interval(secs => $grace_s)
      AND ($only_job::uuid IS NULL OR o.id = $only_job)
    LIMIT $limit FOR UPDATE SKIP LOCKED
), busy AS MATERIALIZED (
    SELECT o.leased_by FROM :"schema".open_jobs AS o
    WHERE o.state = 'leased' AND o.place = 'worker' GROUP BY o.leased_by HAVING count(*) > 1
), judged AS MATERIALIZED (
    SELECT o.*, counted.*,
           CASE WHEN o.dedupe_scope = 'queued'
                THEN :"schema".continuing_job(o.id, $had_duplicate::boolean, false) END AS continuing_job,
           CASE WHEN o.once_epoch IS NOT NULL
                THEN 'The job was interrupted after it had started, and at_most_once forbids another run'
                WHEN o.excused OR o.chunk_size > 1 OR counted.used < coalesce(o.max_tries, 1) THEN NULL
                -- Three workers have died with it as their only suspect, or it kills them before they can run it apart.
                WHEN counted.solo_total >= 3 OR counted.total >= 100
                  OR (o.max_tries = 1 AND o.kind = ANY ($strict::text[]))
                  -- Its worker had no other job: none is still leased, and none has been swept before this one.
                  OR (o.leased_by NOT IN (SELECT busy.leased_by FROM busy) AND NOT EXISTS (
                      SELECT FROM :"schema".tries AS t
                      WHERE t.holder = o.leased_by AND t.ended IN ('lost', 'fenced') AND t.ended_at > o.started_at
                        AND t.job_id <> o.id))
                THEN 'The lease ran out on the last try' END AS failure
    -- Use the rows as they were when locked: a cancellation may have arrived since the statement began.
    FROM (SELECT * FROM ran_out UNION SELECT * FROM unanswered) AS o CROSS JOIN LATERAL (
        SELECT CASE WHEN o.excused OR o.chunk_size > 1 THEN greatest(o.tries - 1, 0) WHEN progressed THEN least(o.tries, 1)
                    ELSE o.tries END AS used,
               CASE WHEN progressed THEN 0 ELSE coalesce(o.crashes, 0) END + (o.excused IS NOT TRUE)::integer AS total,
               CASE WHEN progressed THEN 0 ELSE coalesce(o.solo_crashes, 0) END
                   + (o.solo_epoch IS NOT DISTINCT FROM o.lease_epoch AND o.excused IS NOT TRUE
                      AND coalesce(o.chunk_size, 1) = 1)::integer AS solo_total
        FROM (SELECT :progress_resets(o) AS progressed) AS run
    ) AS counted
), over AS MATERIALIZED (
    SELECT o.id, o.kind, o.lease_epoch, o.leased_by, o.lease_until, o.heartbeat_at, o.batch_id,
           CASE WHEN o.unstarted IS NOT TRUE THEN o.started_at END AS started_at,
           o.continuing_job, clock.now, o.total, o.solo_total,
           CASE WHEN o.chunk_size > 1 AND o.excused IS NOT TRUE THEN (o.chunk_size + 1) / 2 END AS chunk_max,
           CASE WHEN o.once_epoch IS NULL THEN o.used ELSE 1 + coalesce(o.redeliveries, 0) END AS tries,
           CASE WHEN o.once_epoch IS NULL THEN 'LeaseExpired' ELSE 'Interrupted' END AS error_class,
           CASE WHEN $only_job IS NULL AND o.dedupe_scope = 'queued' THEN 'leased'
                WHEN o.cancel_asked_at IS NOT NULL THEN 'cancelled'
                WHEN o.failure IS NOT NULL THEN 'failed'
                ELSE 'queued' END AS next_state,
           CASE WHEN o.cancel_asked_at IS NOT NULL THEN coalesce(o.last_error, 'Cancelled')
                WHEN o.failure IS NOT NULL THEN o.failure
                ELSE 'The lease ran out: ' || o.leased_by || ' wrote nothing in time' END AS error
    FROM judged AS o CROSS JOIN clock
), ended AS (
    DELETE FROM :"schema".open_jobs AS j USING over
    WHERE j.id BETWEEN over.id AND over.id AND over.next_state NOT IN ('queued', 'leased')
    RETURNING j.*, over.next_state, over.error, over.now, over.tries AS used
), kept AS (
    INSERT INTO :"schema".ended_jobs
        (state, finished_at, run_after, tries, last_error, progress, progress_step, runs_until, :carried_columns)
    SELECT next_state, now, run_after, used, error, progress, progress_step,
           -- The worker may not know of the cancellation, and can keep running the job until its lease expires.
           CASE WHEN next_state = 'cancelled' AND lease_until > now THEN lease_until END, :carried_columns
    FROM ended
), back AS (
    UPDATE :"schema".open_jobs AS j
    SET state = 'queued', lease_until = NULL, grace_until = NULL, last_error = over.error,
        dedupe_key = CASE WHEN over.continuing_job IS NULL THEN j.dedupe_key END,
        dedupe_scope = CASE WHEN over.continuing_job IS NULL THEN j.dedupe_scope END,
        expires_at = CASE WHEN over.started_at IS NULL THEN j.expires_at END,
        unknown_since = CASE WHEN over.started_at IS NULL THEN j.unknown_since END,
        crashes = nullif(over.total, 0), solo_crashes = nullif(over.solo_total, 0),
        chunk_id = NULL, chunk_size = NULL, chunk_max = coalesce(over.chunk_max, j.chunk_max),
        tries = CASE WHEN j.lease_epoch = 1 AND j.heartbeat_at = j.started_at - interval '1 microsecond' THEN 0
                     -- The next claim of a webhook delivery refunds the lost try.
                     WHEN j.kind = 'rota.webhook' THEN j.tries
                     ELSE least(over.tries, coalesce(j.max_tries, 1) - 1) END
    FROM over
    WHERE j.id BETWEEN over.id AND over.id AND over.next_state = 'queued'
    RETURNING CASE WHEN over.continuing_job <> j.id THEN :"schema".wait_for_duplicate(j, over.continuing_job, over.now) END
), tried AS (
    INSERT INTO :"schema".tries
        (job_id, epoch, started_at, progress_at, ended_at, holder, ended, error, error_class, fingerprint, end_reason)
    SELECT id, lease_epoch, started_at, heartbeat_at, least(lease_until, now), leased_by, 'lost', error,
           CASE WHEN next_state <> 'cancelled' THEN error_class END,
           CASE WHEN next_state <> 'cancelled' THEN :"schema".fingerprint(kind, error_class, '') END, 'other'
    FROM over WHERE next_state <> 'leased' AND started_at IS NOT NULL
)
SELECT over.id, over.kind, over.lease_epoch AS epoch, over.leased_by AS holder, over.next_state AS state, over.tries,
       over.batch_id
FROM over
ORDER BY over.id
