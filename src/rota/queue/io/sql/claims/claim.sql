-- The plain claim: leases the next due jobs of each requested kind (task), for as many slots as that kind has free.
-- Within a kind, the order is highest priority, earliest run_after, oldest id. The other claims add to this one:
-- prefetch.sql prefetching and the turns of queues, claim_turns.sql fleet limits, and claim_shared.sql shared slots.
-- Its fragments are in io/postgres/fragments.sql and claim_fragments.sql, and contain no further fragments.
-- Parameters:
--   Per kind:   $1 kinds text[], $2 free slots integer[], $3 lease_s float8[], $4 the kind's max_tries integer[],
--               $5 lowest priority integer[] (null: any). Each of $2 to $4 may be one value for all kinds.
--   Cursors:    where to start in a priority, to skip dead index entries (queue/claims/claim_cursor.py). $6 jsonb has
--               the positions of each kind's first and last cursor in these arrays, which ascend within a kind:
--               $7 priorities integer[], and either $8 run_afters timestamptz[] and $9 ids uuid[] of the last job
--               claimed, or $10 ages float8[], the seconds since no job was due.
--   The worker: $11 its name (holder) text, $12 now timestamptz or null for the database's clock, $13 its queues
--               text[], $14 its guest kinds text[], which it runs only for jobs that name one of these queues.
--               Both are null if it serves all queues.
-- Rows: the claimed jobs, unordered.
-- Locks: the claimed rows, FOR UPDATE SKIP LOCKED, so rows locked by another claim are skipped.
-- Index: open_jobs_next to find the jobs, open_jobs_pkey to update them (by an id array, regardless of statistics).
WITH paused AS (
    SELECT :"schema".paused_queues(:claim_time) AS queues
), request AS (
    -- One row for each kind of which this worker may find a job. `span` is the range of run_after to read.
    SELECT kind, span, :of_kind($2::integer[], number) AS free,
           coalesce(($5::integer[])[number], -2147483648) AS lowest
    FROM unnest($1::text[], :"schema".served_spans($1, $13, $14, (SELECT queues FROM paused), :claim_time))
        WITH ORDINALITY AS requested(kind, span, number)
    WHERE span IS NOT NULL
      -- States the worker's release, once. The trigger check_claim refuses the claims of unsupported ones.
      AND (SELECT set_config('rota.program', :program, true)) IS NOT NULL
), locked AS (
    -- The first jobs of each request. It reads one priority after another, and only due jobs in each.
    SELECT job.id, :fits_claim(job.bytes) AS fits
    FROM request AS k CROSS JOIN LATERAL (
        SELECT due.*
        FROM :priority_levels($6::jsonb -> k.kind, $7, k.lowest) CROSS JOIN LATERAL (
            SELECT o.id, :payload_bytes AS bytes
            FROM :"schema".open_jobs AS o
            WHERE :after_cursor($8, $9, $10, :claim_time)
              AND :tenant_not_paused(:claim_time)
              AND :"schema".may_claim(o, :claim_time, $13, $14, (SELECT queues FROM paused))
            ORDER BY o.run_after, o.id
            LIMIT k.free
            FOR UPDATE SKIP LOCKED
        ) AS due
        LIMIT k.free
    ) AS job
)
-- Each job gets a lease with a new epoch, and uses a try. The claim stops once its payloads add up to 32 MiB.
UPDATE :"schema".open_jobs AS j
SET :lease_terms($11, :claim_time, :of_job($3::double precision[])),
    heartbeat_at = :claim_time,
    tries = j.tries + 1,
    max_tries = coalesce(j.max_tries, :of_job($4::integer[])),
    counted = false  -- towards a fleet limit
WHERE j.id = ANY (ARRAY(SELECT locked.id FROM locked WHERE locked.fits))
RETURNING :claimed_columns
