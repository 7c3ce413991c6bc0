-- The plain claim: leases the next due jobs of each requested kind (task), for as many slots as that kind has free.
-- Within a kind, the order is highest priority, earliest run_after, oldest id. The other claims add to this one:
-- prefetch.sql prefetching and the turns of queues, claim_turns.sql fleet limits, and claim_shared.sql shared slots.
-- Its fragments are in io/postgres/fragments.sql and claim_fragments.sql, and contain no further fragments.
-- Parameters:
--   Per kind:   $kinds text[], $free slots integer[], $lease_s float8[], $max_tries integer[], $lowest priority integer[]
--               (null: any). Each of $free, $lease_s and $max_tries may be one value for all kinds.
--   Cursors:    where to start in a priority, to skip dead index entries (queue/claims/claim_cursor.py). $cursors jsonb
--               has the positions of each kind's first and last cursor in these arrays, which ascend within a kind:
--               $cursor_priorities integer[], and either $cursor_run_afters timestamptz[] and $cursor_ids uuid[] of the
--               last job claimed, or $cursor_ages float8[], the seconds since no job was due.
--   The worker: $holder text (its name), $now timestamptz or null for the database's clock, $queues text[], and
--               $guests text[], the kinds that it runs only for jobs that name one of these queues. Both are null if
--               it serves all queues.
-- Rows: the claimed jobs, unordered.
-- Locks: the claimed rows, FOR UPDATE SKIP LOCKED, so rows locked by another claim are skipped.
-- Index: open_jobs_next to find the jobs, open_jobs_pkey to update them (by an id array, regardless of statistics).
WITH paused AS (
    SELECT :"schema".paused_queues(:claim_time) AS queues
), request AS (
    -- One row for each kind of which this worker may find a job. `span` is the range of run_after to read.
    SELECT kind, span, :of_kind($free::integer[], number) AS free,
           coalesce(($lowest::integer[])[number], -2147483648) AS lowest
    FROM unnest($kinds::text[], :"schema".served_spans($kinds, $queues, $guests, (SELECT queues FROM paused), :claim_time))
        WITH ORDINALITY AS requested(kind, span, number)
    WHERE span IS NOT NULL
      -- States the worker's release, once. The trigger check_claim refuses the claims of unsupported ones.
      AND (SELECT set_config('rota.program', :program, true)) IS NOT NULL
), locked AS (
    -- The first jobs of each request. It reads one priority after another, and only due jobs in each.
    SELECT job.id, :fits_claim(job.bytes) AS fits
    FROM request AS k CROSS JOIN LATERAL (
        SELECT due.*
        FROM :priority_levels($cursors::jsonb -> k.kind, $cursor_priorities, k.lowest) CROSS JOIN LATERAL (
            SELECT o.id, :payload_bytes AS bytes
            FROM :"schema".open_jobs AS o
            WHERE :after_cursor($cursor_run_afters, $cursor_ids, $cursor_ages, :claim_time)
              AND :tenant_not_paused(:claim_time)
              AND :"schema".is_claimable(o, :claim_time, $queues, $guests, (SELECT queues FROM paused))
            ORDER BY o.run_after, o.id
            LIMIT k.free
            FOR UPDATE SKIP LOCKED
        ) AS due
        LIMIT k.free
    ) AS job
)
-- Each job gets a lease with a new epoch, and uses a try. The claim stops once its payloads add up to 32 MiB.
UPDATE :"schema".open_jobs AS j
SET :lease_terms($holder, :claim_time, :of_job($lease_s::double precision[])),
    heartbeat_at = :claim_time,
    tries = j.tries + 1,
    max_tries = coalesce(j.max_tries, :of_job($max_tries::integer[])),
    counted = false  -- towards a fleet limit
WHERE j.id = ANY (ARRAY(SELECT locked.id FROM locked WHERE locked.fits))
RETURNING :claimed_columns
