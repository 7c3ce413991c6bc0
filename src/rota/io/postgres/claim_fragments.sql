-- The parts of the claim statements, in the syntax of fragments.sql. They use the parameters $1 to $14 of claim.sql,
-- and $15 to $22 of claim_turns.sql. The request k for one kind has the columns of all_requests.

:claim_time =
    coalesce($12::timestamptz, now())

-- The value for the kind at this position in $1. An array of one value applies to all kinds.
:of_kind(values, number) =
    coalesce(({values})[{number}], ({values})[1])

-- The requests of a claim whose kinds do not compete.
:all_requests =
    SELECT a.kind, a.number, :of_kind($2::integer[], a.number) AS free,
           coalesce(($5::integer[])[a.number], -2147483648) AS lowest, :state_program
    FROM unnest($1::text[]) WITH ORDINALITY AS a(kind, number)
    WHERE :is_served(a.kind, $13, $14, true, :claim_time)

-- The priority of the first job that a claim of the kind k would take, or null. Usually the first index entry is that
-- job, or there is none, and one probe is enough. For a kind with cursors, that probe would be slow.
:first_priority(range, priorities, run_afters, ids, ages, queues, guests, now) =
    CASE WHEN :is_served(k.kind, {queues}, {guests}, true, {now}) THEN (coalesce(
        CASE WHEN {range} IS NULL THEN nullif(ARRAY(
            SELECT CASE WHEN o.run_after <= {now} AND :may_claim({queues}, {guests}, {now}) THEN o.priority END
            FROM :"schema".open_jobs AS o WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = k.kind
            ORDER BY o.priority DESC, o.run_after LIMIT 1), '{NULL}') END,
        ARRAY(SELECT level.priority FROM :priority_levels({range}, {priorities}, -2147483648) CROSS JOIN LATERAL (
            SELECT FROM :"schema".open_jobs AS o
            WHERE o.run_after <= {now} AND :queued_at_level({run_afters}, {ids}, {ages}, {queues}, {guests}, {now})
            ORDER BY o.run_after, o.id LIMIT 1
        ) AS due LIMIT 1)))[1] END

-- Locks the next `count` due jobs o of the request k, and returns these columns in queue order.
:lock_next(count, columns) =
    SELECT due.*
    FROM :priority_levels($6::jsonb -> k.kind, $7, k.lowest) CROSS JOIN LATERAL (
        SELECT {columns} FROM :"schema".open_jobs AS o
        WHERE o.run_after <= :claim_time AND :queued_at_level($8, $9, $10, $13, $14, :claim_time)
        ORDER BY o.run_after, o.id
        LIMIT {count}
        FOR UPDATE SKIP LOCKED
    ) AS due
    LIMIT {count}

-- Whether the rows before this one have less than 32 MiB of payloads.
:fits_claim(bytes) =
    sum({bytes}) OVER (ROWS UNBOUNDED PRECEDING) - {bytes} < 33554432

-- Whether the job o of the request k must not be prefetched. A job that was claimed before is among these, so that it
-- gets at most one uncounted try.
:needs_slot =
    (o.lease_epoch > 0 OR o.tries > 0 OR coalesce(o.max_tries, :of_kind($4::integer[], k.number)) < 2
     OR o.expires_at IS NOT NULL OR o.key_rate_s IS NOT NULL OR o.dedupe_scope IS NOT DISTINCT FROM 'queued')

-- For a table named found: the ids of the jobs to lease for each request k, and the prefetched ones among them.
:lock_with_prefetch(requests) =
    SELECT next.ids[:next.last] AS ids, next.ids[k.free + 1:next.last] AS prefetched, :fits_claim(next.bytes) AS fits
    FROM {requests} AS k CROSS JOIN LATERAL (
        SELECT array_agg(job.id) AS ids, coalesce((array_agg(job.total_bytes))[least(k.free, count(*))], 0) AS bytes,
               coalesce(array_position(array_agg(job.needs_slot OR job.total_bytes > 1048576), true, k.free + 1) - 1,
                        k.free + k.prefetch) AS last
        FROM (SELECT *, sum(locked.bytes) OVER (ROWS UNBOUNDED PRECEDING) AS total_bytes, :fits_claim(locked.bytes) AS fits
              FROM (:lock_next(k.free + k.prefetch, o.id, :needs_slot AS needs_slot, :payload_bytes AS bytes)) AS locked
             ) AS job
        WHERE job.fits
    ) AS next
    WHERE next.ids IS NOT NULL

-- The new values of a claimed job j, except heartbeat_at.
:new_lease =
    state = 'leased', leased_by = $11, lease_epoch = j.lease_epoch + 1, started_at = :claim_time,
    lease_until = :claim_time + make_interval(secs => :of_kind($3::double precision[], array_position($1, j.kind))),
    tries = j.tries + 1, counted = false,
    max_tries = coalesce(j.max_tries, :of_kind($4::integer[], array_position($1, j.kind)))

-- Leases the jobs in the table found.
:lease_found =
    UPDATE :"schema".open_jobs AS j
    SET :new_lease,
        heartbeat_at = CASE WHEN j.id = ANY (ARRAY(SELECT unnest(found.prefetched) FROM found))
                            THEN :claim_time - interval '1 microsecond' ELSE :claim_time END
    WHERE j.id = ANY (ARRAY(SELECT unnest(found.ids) FROM found WHERE found.fits))
    RETURNING :claimed_columns

-- Claims for those requests in the table asked that have fleet-wide limits. The order of $15 is that of their locks.
:claim_limited =
    SELECT :claimed_columns
    FROM (SELECT asked.*, array_position($15::text[], asked.kind) AS n, ($6::jsonb -> asked.kind -> 0)::integer AS first,
                 ($6::jsonb -> asked.kind -> 1)::integer AS last
          FROM asked WHERE asked.kind = ANY ($15::text[]) ORDER BY n OFFSET 0) AS k
    CROSS JOIN LATERAL :"schema".claim_within_limits(
        k.kind, k.free, :of_kind($3::double precision[], k.number), :of_kind($4::integer[], k.number), k.lowest,
        ($16::integer[])[k.n], ($17::integer[])[k.n], ($18::boolean[])[k.n], ($19::text[])[k.n], ($20::integer[])[k.n],
        ($21::double precision[])[k.n], $11, $12::timestamptz,
        ($22::text[])[k.first:k.last], ($7::integer[])[k.first:k.last],
        ARRAY(SELECT :cursor_time(mark, $8, $10, :claim_time) FROM generate_series(k.first, k.last) AS mark),
        ($9::uuid[])[k.first:k.last], $13::text[], $14::text[]) AS j

-- The first tables of a claim whose kinds compete: due has each kind with a job, and the priority of its first one.
-- The cursors of a kind whose tenants take turns do not say where that job is.
:due_kinds =
    request AS (
        SELECT *, CASE WHEN ($18::boolean[])[array_position($15::text[], kind)] IS NOT TRUE THEN $6::jsonb -> kind
                  END AS marks
        FROM unnest($1::text[]) WITH ORDINALITY AS k(kind, number)
    ), head AS MATERIALIZED (
        SELECT k.kind, k.marks, k.number::integer,
               :first_priority(k.marks, $7, $8, $9, $10, $13, $14, :claim_time) AS first
        FROM request AS k
    ), due AS NOT MATERIALIZED (
        SELECT *, least(first, ($25::integer[])[number]) AS priority FROM head WHERE first IS NOT NULL
    )

-- The rest of that claim. The table line has the kinds by priority, and place the kind that gets each place.
-- Only a kind's first job is known. The following ones must not overtake another kind's waiting job.
:claim_places =
    divided AS MATERIALIZED (
        SELECT *, cardinality(array_positions(ARRAY(SELECT place.number FROM place), number)) AS share FROM line
    ), asked AS MATERIALIZED (
        SELECT kind, number, prefetch, share AS free, :state_program, greatest(-2147483648, ($5::integer[])[number], (
            SELECT priority FROM divided WHERE number <> own.number AND (share < free OR free + prefetch = 0) LIMIT 1
        )) AS lowest
        FROM divided AS own WHERE share + prefetch > 0
    ), unlimited AS (
        SELECT * FROM asked WHERE array_position($15::text[], kind) IS NULL
    ), found AS MATERIALIZED (:lock_with_prefetch(unlimited)), leased AS (:lease_found)
    SELECT *
    FROM (:claim_limited UNION ALL SELECT * FROM leased) AS job FULL JOIN (
        SELECT json_build_array((SELECT coalesce(json_object_agg(kind, free), '{}') FROM asked WHERE free > 0),
                                coalesce(json_object_agg(kind, priority), '{}'))::text
        FROM due
    ) AS summary ON false
