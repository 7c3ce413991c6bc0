-- The parts of the claim statements, in the syntax of fragments.sql. They use the parameters that claim.sql,
-- claim_turns.sql and claim_shared.sql describe. The request k for one kind has the columns of all_requests.

:claim_time =
    coalesce($now::timestamptz, now())

-- The time up to which poll.sql looks for the next job.
:poll_horizon =
    coalesce(:claim_time + make_interval(secs => $within_s::double precision), 'infinity')

-- The value for the kind at this position in $kinds. An array of one value applies to all kinds.
:of_kind(values, number) =
    coalesce(({values})[{number}], ({values})[1])

-- The requests of a claim whose kinds do not compete.
:all_requests =
    SELECT a.kind, a.span, a.number, :of_kind($free::integer[], a.number) AS free,
           coalesce(($lowest::integer[])[a.number], -2147483648) AS lowest, :state_program
    FROM unnest($kinds::text[], :served_spans($kinds, $queues, $guests, :claim_time, :claim_time))
        WITH ORDINALITY AS a(kind, span, number)
    WHERE a.span IS NOT NULL

-- Whether o is a job of the kind k at this level, after the level's cursor, that the worker may claim.
:claimable_at_level(now) =
    :queued_at_level($cursor_run_afters, $cursor_ids, $cursor_ages, $queues, $guests, {now})

-- The priority of the first job that a claim of the kind k would take, or null. k.span comes from served_spans. Usually
-- the first index entry is that job, or there is none, and one probe is enough. For a kind with cursors, that probe
-- would be slow.
:first_priority(range, now) =
    CASE WHEN k.span IS NOT NULL THEN (coalesce(
        CASE WHEN {range} IS NULL THEN nullif(ARRAY(
            SELECT CASE WHEN o.run_after <= {now} AND :may_claim($queues, $guests, {now}) THEN o.priority END
            FROM :"schema".open_jobs AS o WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = k.kind
            ORDER BY o.priority DESC, o.run_after LIMIT 1), '{NULL}') END,
        ARRAY(SELECT level.priority FROM :priority_levels({range}, $cursor_priorities, -2147483648) CROSS JOIN LATERAL (
            SELECT FROM :"schema".open_jobs AS o
            WHERE :claimable_at_level({now})
            ORDER BY o.run_after, o.id LIMIT 1
        ) AS due LIMIT 1)))[1] END

-- Whether o is a queued job that names this queue.
:queued_in(queue) =
    o.state = 'queued' AND o.place = 'worker' AND o.queue IS NOT NULL AND o.queue COLLATE "C" = {queue}

-- The first `most` jobs of each turn, for schema/queue_turns.sql. The jobs that name no queue are only in open_jobs_next. The index
-- of a named queue has all kinds, so its scan ends at the kind's last job.
:in_turn(locking, columns) =
    SELECT job.*
    FROM (SELECT t.number, t.queue, t.is_default AND (of_kind = ANY (guests)) IS NOT TRUE AS is_default,
                 :"schema".cursor_time(t.run_after, t.age_s, clock) AS run_after,
                 coalesce(t.job_id, '00000000-0000-0000-0000-000000000000') AS id
          FROM jsonb_to_recordset(turns)
              AS t(number integer, queue text, is_default boolean, run_after timestamptz, job_id uuid, age_s float8)
          OFFSET 0) AS t
    CROSS JOIN LATERAL (
        SELECT * FROM (
            SELECT {columns} FROM :"schema".open_jobs AS o
            WHERE t.is_default AND o.state = 'queued' AND o.place = 'worker' AND o.kind = of_kind
              AND o.priority = of_priority AND (o.run_after, o.id) > (t.run_after, t.id) AND o.run_after <= clock
              AND coalesce(o.queue, t.queue) = t.queue AND :may_claim(queues, guests, clock)
            ORDER BY o.run_after, o.id LIMIT most {locking}) AS of_default_queue
        UNION ALL
        SELECT * FROM (
            SELECT {columns} FROM :"schema".open_jobs AS o
            WHERE NOT t.is_default AND :queued_in(t.queue) AND :unindexed(o.kind) = of_kind
              AND o.priority = of_priority AND (o.run_after, o.id) > (t.run_after, t.id)
              AND o.run_after <= (SELECT last.run_after FROM :"schema".open_jobs AS last
                                  WHERE last.state = 'queued' AND last.queue IS NOT NULL AND last.kind = of_kind
                                    AND last.queue COLLATE "C" = t.queue AND last.run_after <= clock
                                  ORDER BY last.run_after DESC LIMIT 1)
              AND :may_claim(queues, guests, clock)
            ORDER BY o.run_after, o.id LIMIT most {locking}) AS of_named_queue
    ) AS job

-- The turns of the queues of the kind k, or null. They apply at the priority of its only cursor.
:queue_turns =
    ($cursors::jsonb -> k.kind -> 2)

-- The first jobs of those turns at this level. `function` is one of those in schema/queue_turns.sql.
:turns_at_level(function, count) =
    :"schema".{function}(k.kind, level.priority, :queue_turns, {count}, :claim_time, $queues, $guests) AS o
    WHERE level.mark IS NOT NULL AND :queue_turns IS NOT NULL

-- Whether the request k may take the job o at this level, after the jobs of the queues that have a turn.
:due_at_level =
    :claimable_at_level(:claim_time)
    AND CASE WHEN level.mark IS NULL THEN true ELSE ($cursors::jsonb -> k.kind -> 3 ? coalesce(o.queue, '')) IS NOT TRUE END

-- Locks the next `count` due jobs o of the request k, and returns these columns in the order of the claim.
:lock_next(count, columns) =
    SELECT due.*
    FROM :priority_levels($cursors::jsonb -> k.kind, $cursor_priorities, k.lowest) CROSS JOIN LATERAL (
        SELECT {columns} FROM :turns_at_level(lock_in_turn, {count})
        UNION ALL
        SELECT * FROM (SELECT {columns} FROM :"schema".open_jobs AS o
                       WHERE :due_at_level
                       ORDER BY o.run_after, o.id
                       LIMIT {count}
                       FOR UPDATE SKIP LOCKED) AS oldest
    ) AS due
    LIMIT {count}

-- Whether the rows before this one have less than 32 MiB of payloads.
:fits_claim(bytes) =
    sum({bytes}) OVER (ROWS UNBOUNDED PRECEDING) - {bytes} < 33554432

-- Whether the job o of the request k must not be prefetched. A job that was claimed before is among these, so that it
-- gets at most one uncounted try.
:needs_slot(kind_tries) =
    (o.lease_epoch > 0 OR o.tries > 0 OR coalesce(o.max_tries, {kind_tries}) < 2
     OR o.expires_at IS NOT NULL OR o.key_rate_s IS NOT NULL OR o.dedupe_scope IS NOT DISTINCT FROM 'queued')

-- The max_tries of the request k.
:requested_tries =
    :of_kind($max_tries::integer[], k.number)

-- For a table named found: the ids of the jobs to lease for each request k, and the prefetched ones among them.
:lock_with_prefetch(requests) =
    SELECT next.ids[:next.last] AS ids, next.ids[k.free + 1:next.last] AS prefetched, :fits_claim(next.bytes) AS fits
    FROM {requests} AS k CROSS JOIN LATERAL (
        SELECT array_agg(job.id) AS ids, coalesce((array_agg(job.total_bytes))[least(k.free, count(*))], 0) AS bytes,
               coalesce(array_position(array_agg(job.needs_slot OR job.total_bytes > 1048576), true, k.free + 1) - 1,
                        k.free + k.prefetch) AS last
        FROM (SELECT *, sum(locked.bytes) OVER (ROWS UNBOUNDED PRECEDING) AS total_bytes, :fits_claim(locked.bytes) AS fits
              FROM (:lock_next(k.free + k.prefetch, o.id, :needs_slot(:requested_tries) AS needs_slot, :payload_bytes AS bytes)) AS locked
             ) AS job
        WHERE job.fits
    ) AS next
    WHERE next.ids IS NOT NULL

-- The new values that every claim gives a job j.
:lease_terms(holder, now, lease_s) =
    state = 'leased', leased_by = {holder}, lease_epoch = j.lease_epoch + 1, started_at = {now},
    lease_until = {now} + make_interval(secs => {lease_s})

-- The tries and max_tries of the at-most-once job j from its start.
:last_try =
    1 + coalesce(j.redeliveries, 0)

:start_terms(once) =
    once_epoch = CASE WHEN {once} THEN j.lease_epoch END,
    tries = CASE WHEN {once} THEN :last_try ELSE j.tries END,
    max_tries = CASE WHEN {once} THEN :last_try ELSE j.max_tries END

-- Whether a leased job is not being given back, and no other lease has started it at most once.
:may_start(job) =
    {job}.started_at IS NOT NULL AND coalesce({job}.once_epoch, {job}.lease_epoch) = {job}.lease_epoch

-- Like of_kind, for the kind of the job j.
:of_job(values) =
    coalesce(({values})[array_position($kinds, j.kind)], ({values})[1])

-- Leases the jobs in the table found.
:lease_found =
    UPDATE :"schema".open_jobs AS j
    SET :lease_terms($holder, :claim_time, :of_job($lease_s::double precision[])), tries = j.tries + 1, counted = false,
        max_tries = coalesce(j.max_tries, :of_job($max_tries::integer[])),
        heartbeat_at = CASE WHEN j.id = ANY (ARRAY(SELECT unnest(found.prefetched) FROM found))
                            THEN :claim_time - interval '1 microsecond' ELSE :claim_time END
    WHERE j.id = ANY (ARRAY(SELECT unnest(found.ids) FROM found WHERE found.fits))
    RETURNING :claimed_columns

-- Claims for those requests in the table asked that have fleet-wide limits, and locks in the order of $limited_kinds.
:claim_limited =
    SELECT :claimed_columns
    FROM (SELECT asked.*, array_position($limited_kinds::text[], asked.kind) AS n,
                 ($cursors::jsonb -> asked.kind -> 0)::integer AS first,
                 ($cursors::jsonb -> asked.kind -> 1)::integer AS last
          FROM asked WHERE asked.kind = ANY ($limited_kinds::text[]) ORDER BY n OFFSET 0) AS k
    CROSS JOIN LATERAL :"schema".claim_limited_turns(
        k.kind, k.free, :of_kind($lease_s::double precision[], k.number), :of_kind($max_tries::integer[], k.number),
        k.lowest, ($fleet_limits::integer[])[k.n], ($tenant_limits::integer[])[k.n], ($round_robin::boolean[])[k.n],
        ($last_tenants::text[])[k.n], ($rate_counts::integer[])[k.n], ($rate_windows_s::double precision[])[k.n],
        $holder, $now::timestamptz,
        ($cursor_tenants::text[])[k.first:k.last], ($cursor_priorities::integer[])[k.first:k.last],
        ARRAY(SELECT :"schema".cursor_time(($cursor_run_afters::timestamptz[])[mark],
                                           ($cursor_ages::double precision[])[mark], :claim_time)
              FROM generate_series(k.first, k.last) AS mark),
        ($cursor_ids::uuid[])[k.first:k.last], $queues::text[], coalesce($guests::text[], '{}'), :queue_turns) AS j

-- PL/pgSQL for claim_limited_jobs() and claim_chunks(), under the kind's lock: lowers `room` to what the fleet and rate
-- limits leave. With `counts`, it also sets `running`, `by_tenant` and `generation`.
:limit_room(kind, rate) =
    IF counts THEN
        running := :"schema".count_running({kind}, tenant_limit IS NOT NULL, clock);
        room := least(room, fleet_limit - running.jobs);
        by_tenant := running.by_tenant;
        generation := running.generation;
    END IF;
    IF {rate} IS NOT NULL THEN
        SELECT least(room, {rate} - coalesce(sum(s.jobs), 0)) INTO room
        FROM :"schema".starts_in_window({kind}, rate_s, clock) AS s;
    END IF;
    IF counts OR {rate} IS NOT NULL THEN
        aliased := :"schema".room_with_aliases({kind}, fleet_limit, tenant_limit IS NOT NULL, {rate}, rate_s, clock);
        room := least(room, aliased.room);
        by_tenant := coalesce(aliased.by_tenant, by_tenant);
    END IF

-- The end of those functions: counts what they have leased against the limits. A generation begins at random,
-- because a counter would leave a dead row version for each claim.
:record_starts(kind, rate, jobs, calls) =
    IF counts AND {jobs} > 0 AND (generation IS NULL OR random() * 100 < {jobs}) THEN
        PERFORM :"schema".begin_generation({kind}, generation, running.in_use);
    END IF;
    IF {rate} IS NOT NULL AND {calls} > 0 THEN
        PERFORM :"schema".add_starts({kind}, rate_s, clock, {calls});
    END IF

-- In refill_slots(): the position of the options for the job j.
:kind_group =
    width_bucket(array_position(kinds, j.kind), groups)

-- The last two fields of a SharedClaim. The table arrived has the row of arrivals().
:arrived_and_ended =
    (SELECT coalesce(kinds, '{}') FROM arrived),
    coalesce(:"schema".succeed_with_claim($success_ids, $success_results, $holder), '{}')

-- In claim_chunks(): the first `most` jobs (null: all) that the worker may claim, of one tenant or, for '', of all. They
-- come in the order of the claim, from the cursors on.
:chunk_candidates(tenant, lowest, most) =
    (:chunk_scan(false, {tenant} = '', {lowest}, true) LIMIT {most})
    UNION ALL
    (:chunk_scan(true, {tenant} <> '', {lowest}, o.tenant COLLATE "C" = whose) LIMIT {most})

:chunk_scan(by_tenant, applies, lowest, condition) =
    SELECT due.*
    FROM :"schema".due_priorities(of_kind, {lowest}, clock, priorities, 1, cardinality(priorities), {by_tenant}, whose) AS level
    CROSS JOIN LATERAL (
        SELECT o.ctid AS address, o.id, coalesce(o.tenant, '') AS tenant, o.priority, o.run_after, o.chunk_max, o.expires_at
        FROM :"schema".open_jobs AS o
        WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = of_kind AND o.priority = level.priority AND {condition}
          AND o.run_after <= upper(span) AND :"schema".is_claimable(o, clock, queues, guests, paused_queues)
          AND CASE WHEN o.tenant = ANY (paused) THEN :"schema".passes_pause(o.id, o.tenant_from, pausers) ELSE true END
          AND (o.run_after, o.id) >= (greatest(times[level.mark], lower(span)),
                                      coalesce(after_ids[level.mark], '00000000-0000-0000-0000-000000000000'))
        ORDER BY o.run_after, o.id OFFSET 0
    ) AS due
    WHERE {applies}

-- Locks one of those jobs, unless it has changed since. The address saves a lookup in the primary key, and stays valid
-- while the row is locked.
:lock_candidate(job) =
    SELECT o.ctid AS address, o.run_after, o.expires_at, :payload_bytes AS bytes, :needs_slot(kind_tries) AS needs_slot
    FROM :"schema".open_jobs AS o
    WHERE o.ctid = {job}.address AND :unindexed(o.state) = 'queued' AND o.run_after <= clock
      AND o.chunk_max IS NOT DISTINCT FROM {job}.chunk_max AND coalesce(o.tenant, '') = {job}.tenant
      AND :"schema".is_claimable(o, clock, queues, guests, paused_queues)
    FOR UPDATE SKIP LOCKED

-- An aggregate: when these jobs stop waiting for others. EXPIRY_MARGIN_S in Python has the same five seconds.
:ripens_at(job) =
    CASE WHEN count(*) >= size OR min({job}.expires_at) < min({job}.run_after) + wait + interval '5 s' THEN '-infinity'
         ELSE min({job}.run_after) + wait END
