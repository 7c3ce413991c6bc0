-- Claims the next due jobs of each kind: sets the state, holder and lease, and increments the epoch and the tries.
-- Within a kind, the order is highest priority, earliest run_after, oldest id. The scan steps from one priority to the
-- next and reads only due rows in each, so future jobs cost nothing. In a priority that has a claim cursor (a "mark";
-- see queue/claims/claim_cursor.py) it starts at the cursor, which skips the dead index entries before it. Jobs of paused
-- tenants are skipped. The claim stops once its payloads add up to 32 MiB. The parts are in claim_fragments.sql.
-- Parameters, per kind: $1 kinds text[]; $2 free slots integer[], $3 lease_s float8[] and $4 the kind's max_tries
--   integer[] (each may be one value for all kinds); $5 lowest priority integer[] (null: any). $6 jsonb has the
--   positions of each kind's first and last cursor, and then its queue_turns and their queues, if it has any.
--   Per cursor, ascending within a kind: $7 priorities integer[], and
--   either $8 run_afters timestamptz[] and $9 ids uuid[] of the last job claimed, or $10 ages float8[] (seconds since
--   no job was due). Then $11 holder text, $12 now timestamptz or null for the database's clock.
--   Last, as in may_claim: $13 the worker's queues text[] and $14 its guest kinds text[] (both null: any job).
-- Rows: the claimed jobs, unordered.
-- Locks: the claimed rows, FOR UPDATE SKIP LOCKED, so rows locked by another claim are skipped.
-- Index: open_jobs_next to find the jobs, open_jobs_pkey to update them (by an id array, regardless of statistics).
UPDATE :"schema".open_jobs AS j
SET :new_lease, heartbeat_at = :claim_time
WHERE j.id = ANY (ARRAY(
    SELECT found.id
    FROM (SELECT next.id, :fits_claim(next.bytes) AS fits
          FROM (:all_requests) AS k
          CROSS JOIN LATERAL (:lock_next(k.free, o.id, :payload_bytes AS bytes)) AS next) AS found
    WHERE found.fits))
RETURNING :claimed_columns
