-- Text that statements share: :name or :name(arguments) is replaced by the indented lines. Only the last argument may
-- contain a comma. The files of schema/ can use them too, but not migrations, whose text must never change.
-- :each_kept(TEXT) lists TEXT with the {name} of each column in stored_options.py that a retry keeps. :each_public and
-- :each_private do so for the columns that are listed to all readers, and only to the job's owner.

-- The run_after of a job that waits without a timeout: for a signal, a key, other jobs or the end of a long pause. The job
-- stays queued, but no claim reads it, because claims stop at the first job that is not due. Python cannot represent
-- 'infinity'. NEVER in Python is the same time.
:never =
    '9999-01-01 00:00+00'

-- The value of a text column, in a form that matches no index on that column, and no partial index with a condition on it.
-- It leaves the planner only the index that the statement is written for. With a plain state = 'leased' and stale
-- statistics, a completion may scan open_jobs_lease instead of using the primary key, which is up to ten times slower.
:unindexed(column) =
    {column} || ''

-- The columns that stay the same when a job moves between open_jobs and ended_jobs.
:carried_columns =
    :success_columns, compensates, baggage, received_notes, again_progress

-- Those that the fastest paths of a success keep. The others matter only to a retry.
:success_columns =
    id, created_at, started_at, heartbeat_at, lease_epoch, kind, place, leased_by, execution_id, payload, batch_id,
    tenant_from, payload_notes, replace_key, serial_key, :each_kept({name})

-- The job j as a ClaimedJob, with Unix timestamps, which are limited as in `clamped`.
:claimed_columns =
    j.id, j.kind, j.tenant, j.payload, j.priority, j.lease_epoch, j.tries, j.max_tries,
    date_part('epoch', least(greatest(j.run_after, '0001-01-02 00:00+00'), '9999-12-30 00:00+00')),
    date_part('epoch', least(greatest(j.created_at, '0001-01-02 00:00+00'), '9999-12-30 00:00+00')),
    j.dedupe_scope, j.progress, j.trace, j.timeout_s, j.crashes, j.solo_crashes,
    CASE WHEN j.lease_epoch > 1 THEN nullif(:"schema".has_steps(j.id), false) END, j.key_stage,
    j.expires_at IS NOT NULL, :"schema".pausing_job(j.tenant_from), j.queue, j.baggage,
    coalesce(j.received_notes, j.payload_notes), j.interrupted_epoch IS NOT NULL

-- The kind of a kombu message that is not a Celery task. MESSAGE_KIND in Python is the same.
:message_kind =
    'kombu.message'

-- Whether kombu has sent this job of a worker: it is a Celery task, or a plain message.
:is_kombu_message(job) =
    ({job}.execution_id IS NOT NULL OR {job}.kind = :message_kind)

-- The payload_notes of a new_job. Its attribute for them is `needs`, which keeps that name because new_jobs are stored as
-- JSON, also in Django's fixtures. In those that release 0.4.0 has stored, it can have the names of features instead.
:notes_of(job) =
    CASE WHEN starts_with({job}.needs, '{') THEN {job}.needs END

-- The number by which a worker shows that its release is supported, in four digits. Each release raises it, and sets
-- the bound of check_claim to the previous value.
:program =
    '0098'

-- Tells the trigger check_claim which program claims. Every claim evaluates it before it updates a row.
-- Retention tells check_retention in the same way, and mark_pass.sql tells keep_pass.
:state_program =
    set_config('rota.program', :program, true)

-- The columns of a JobRow that are small and that every reader of the job j may see.
:listed_columns =
    :columns_without_error, j.last_error

:columns_without_error =
    j.id, j.kind, j.state, j.place, j.tries, :clamped(j.run_after) AS run_after, :clamped(j.created_at) AS created_at,
    j.started_at, j.finished_at, j.heartbeat_at, j.lease_until, j.lease_epoch, j.leased_by,
    j.cancel_asked_at, j.compensation_asked_at, j.batch_id, j.key_stage, :each_public(j.{name})

-- Whether the job is a run of a schedule in the code. A run that is retried by hand has that key as its order key.
:is_pass_run(job) =
    ('pass:' || {job}.kind IN ({job}.dedupe_key, {job}.order_key)) IS TRUE

-- Whether a user of this tenant (null: of the deployment) may read the errors of a job that they see. A job without a
-- tenant may work for any tenant, unless a schedule in the code has enqueued it.
:shows_errors(job, tenant) =
    ({tenant} IS NULL OR {job}.tenant IS NOT NULL OR :is_pass_run({job}))

-- An error of that job, as that user gets it.
:shown_error(job, tenant, error) =
    CASE WHEN {error} IS NULL OR :shows_errors({job}, {tenant}) THEN {error} ELSE 'Hidden, because the job has no tenant' END

-- The rows of job_errors for the newest jobs of an error group, of these tenants (null: all). With = for the tenant, the
-- planner may walk job_errors_group through the jobs of all other tenants.
:newest_of_group(fingerprint, tenants, limit) =
    (SELECT e.job_id, e.epoch, e.tries, e.latest FROM :"schema".job_errors AS e
     WHERE {tenants} IS NULL AND e.fingerprint = {fingerprint} ORDER BY e.job_id DESC LIMIT {limit})
    UNION ALL
    SELECT own.* FROM unnest({tenants}) AS given(tenant) CROSS JOIN LATERAL (
        SELECT e.job_id, e.epoch, e.tries, e.latest FROM :"schema".job_errors AS e
        WHERE e.fingerprint = {fingerprint} AND e.tenant BETWEEN given.tenant AND given.tenant
        ORDER BY e.tenant DESC, e.job_id DESC LIMIT {limit}
    ) AS own
    ORDER BY job_id DESC LIMIT {limit}

-- A time that Python can represent and SQL can subtract, even if it was set to 'infinity' by hand. It must not be null.
:clamped(time) =
    least(greatest({time}, '0001-01-02 00:00+00'), '9999-12-30 00:00+00')

-- A tenant's name that fits into every index beside a kind. Release 0.7.0 may have stored longer ones from SQL. Their
-- digest keeps them apart.
:short_tenant(name) =
    CASE WHEN :is_too_long({name}) THEN left({name}, 135) || '~' || encode(sha256(convert_to({name}, 'UTF8')), 'hex')
         ELSE {name} END

:is_too_long(name) =
    octet_length({name}) > 1800

-- The uncompressed size of the payload of the job o. `#>` decompresses it.
:payload_bytes =
    pg_column_size(CASE WHEN pg_column_compression(o.payload) IS NULL THEN o.payload ELSE o.payload #> '{}' END)

-- The call that the running job makes, which the jobs of a chunk share.
:call_of(job) =
    coalesce({job}.chunk_id, {job}.id)

-- An aggregate: the number of calls that these running jobs make, which is what limits count. A chunk is one call.
:count_calls(job) =
    (count(*) - count({job}.chunk_id) + count(DISTINCT {job}.chunk_id))

-- Whether no pause of its tenant holds the job o.
:tenant_not_paused(now) =
    (o.tenant IS NULL OR o.tenant <> ALL ((SELECT :"schema".paused_tenants({now}))::text[])
     OR :"schema".passes_pause(o.id, o.tenant_from, (SELECT :"schema".pausing_jobs())))

-- One text for a job's queue: the queue that it names, or else a space and its kind, which stands for the default queues
-- of that kind. No queue's name has a space, so one array can list both.
:queue_label(queue, kind) =
    coalesce({queue}, ' ' || {kind})

-- The last argument of is_claimable and in_paused_queue. As a subquery, it is evaluated once.
:paused_queues(now) =
    (SELECT :"schema".paused_queues({now}))

-- Whether a job is in one of these queues (null: true). A kind whose role is not known yet is listed under default.
:in_queues(job, names) =
    CASE WHEN {names}::text[] IS NULL THEN true
         WHEN {job}.queue IS NOT NULL THEN {job}.queue = ANY ({names})
         ELSE {job}.place = 'worker' AND :kind_in_queues({job}.kind, {names}) END

:kind_in_queues(kind, names) =
    ({kind} = ANY ((SELECT :"schema".kinds_in_queues({names}))::text[])
     OR 'default' = ANY ({names}) AND {kind} <> ALL ((SELECT :"schema".kinds_in_queues(NULL))::text[]))

-- The seconds since a time, or null for null.
:age_s(now, time) =
    CASE WHEN {time} IS NOT NULL THEN date_part('epoch', {now} - greatest({time}, '0001-01-02 00:00+00')) END

-- The row v of limit_overrides in the format of servers.limits, with the limit of each worker.
:override_limits =
    jsonb_strip_nulls(jsonb_build_object(
        'worker', v.worker_limit, 'fleet', v.fleet_limit, 'rate_count', v.rate_count, 'rate_s', v.rate_s))

-- The webhook target t, without its secrets.
:target_columns =
    t.id, t.created_at, t.disabled_at, t.failing_since, t.failures, t.url, t.tenant, t.event_types, t.description,
    t.owners, t.disabled_reason, t.header_names, t.rate_per_second,
    CASE WHEN t.disabled_at IS NULL THEN t.backoff_until END AS backoff_until

-- The xact_status of the transaction in which a step has written. It is unknown in a restored dump.
:step_xact_status(step) =
    CASE WHEN {step}.xact_origin <> :"schema".xact_origin() THEN 'unknown' ELSE :"schema".xact_status({step}.xact_id) END

-- Whether the run of a leased job has made progress, if the job has earlier tries or crashes for that to reset.
:progress_resets(job) =
    CASE WHEN {job}.tries > 1 OR {job}.crashes IS NOT NULL THEN :"schema".has_progressed({job}.id, {job}.lease_epoch)
         ELSE false END

-- Locks the job of the step write g, if its lease is valid. record_steps.sql explains the lock.
:step_fence(holder) =
    SELECT o.dedupe_scope FROM :"schema".open_jobs AS o
    WHERE o.id = g.id AND o.lease_epoch = g.epoch AND :unindexed(o.state) = 'leased'
      AND o.leased_by = coalesce({holder}::text, o.leased_by)
    FOR KEY SHARE

-- Removes the queued-scope key of each job in the table held. record_steps.sql explains why.
:give_up_queued_keys =
    UPDATE :"schema".open_jobs AS j SET dedupe_key = NULL, dedupe_scope = NULL
    FROM held WHERE j.id BETWEEN held.id AND held.id AND held.dedupe_scope = 'queued'

-- The columns of a Step before due_at, for the step s.
:step_columns =
    s.name, s.type, s.state, s.number, s.result, s.tries, s.error_class, s.error, s.epoch, s.started_at, s.ended_at

-- Those after due_in_s.
:last_step_columns =
    s.child_id, s.turn, s.after_turn, s.abandoned, s.result_notes, s.raises, s.rivals

-- For each of these kinds, the range of run_after that a worker has to read, or null if it has nothing to read.
:served_spans(kinds, queues, guests, due_by, now) =
    :"schema".served_spans({kinds}::text[], {queues}::text[], {guests}::text[], :"schema".paused_queues({now}), {due_by})

-- The table level, with the priorities of the kind k from the highest down to `lowest`. `range` is a JSON array with the
-- positions of the kind's first and last claim cursor, or null. k.span comes from served_spans.
:priority_levels(range, priorities, lowest) =
    :"schema".due_priorities(k.kind, {lowest}, upper(k.span), {priorities}::integer[],
                             ({range} -> 0)::integer, ({range} -> 1)::integer) AS level

-- Whether the queued job o may be claimed once it is due.
:may_claim(queues, guests, now) =
    :tenant_not_paused({now})
    AND :"schema".is_claimable(o, {now}, {queues}::text[], {guests}::text[], :paused_queues({now}))

-- Whether o is a queued job of the kind k at this level, within k.span and after the level's cursor. It is one range of
-- open_jobs_next. The two starts are merged, because an index scan would begin at only one of them.
:after_cursor(run_afters, ids, ages, now) =
    o.state = 'queued' AND o.place = 'worker' AND o.kind = k.kind AND o.priority = level.priority
    AND o.run_after <= upper(k.span)
    AND (o.run_after, o.id) > (
        greatest(lower(k.span) - interval '1 microsecond', CASE WHEN level.mark IS NOT NULL THEN :"schema".cursor_time(
            ({run_afters}::timestamptz[])[level.mark], ({ages}::double precision[])[level.mark], {now}) END),
        coalesce(({ids}::uuid[])[level.mark], '00000000-0000-0000-0000-000000000000'))

-- Both together.
:queued_at_level(run_afters, ids, ages, queues, guests, now) =
    :after_cursor({run_afters}, {ids}, {ages}, {now}) AND :may_claim({queues}, {guests}, {now})

-- The latest run_after that the search for the next priority accepts, after so many steps through an index. A step finds
-- any job with one lookup. Once the steps have cost as much as the whole index would, the scan skips the future jobs.
:search_until(steps, index, due_by) =
    CASE WHEN {steps} < 8 THEN 'infinity'
         WHEN {steps} < (SELECT pg_relation_size(format('%I.{index}', :'schema')) / (4 * 8192)) THEN 'infinity'
         ELSE {due_by} END

-- The job that has to end before this queued one may start, because they have the same serial key, or null.
:job_ahead(job, now) =
    CASE WHEN {job}.serial_key IS NOT NULL AND {job}.has_turn IS NOT FALSE THEN :"schema".job_ahead(
        {job}.serial_key, {job}.id, {job}.serial_turn, {job}.has_turn OR {job}.key_stage = 'admitted',
        coalesce({job}.parked_at, {job}.run_after), {now}) END

-- Whether the ended job e blocks its order key: it has failed, and no operator has skipped it.
:blocks_key =
    (SELECT true FROM :"schema".key_holds AS b
     WHERE b.key = e.order_key AND b.type = 'order' AND b.reason = 'failed' AND b.job_id = e.id LIMIT 1) IS TRUE

-- A digest of a job's task and payload. It is null if the enqueue has named the job's tenant, which rules out sharing.
:shared_call(job, payload) =
    CASE WHEN {job}.tenant IS NULL OR {job}.tenant_from IS NOT NULL
         THEN left(encode(sha256(convert_to(jsonb_build_array({job}.kind, {payload})::text, 'UTF8')), 'hex'), 32)::uuid END

-- Whether a stored job and another one with its key may affect each other. queue/key_sharing.py has the same rule.
:can_share(stored, job, payload) =
    ({stored}.tenant IS NOT DISTINCT FROM {job}.tenant
     OR (:shared_call({stored}, {stored}.payload) = :shared_call({job}, {payload})) IS TRUE)

-- The open job that has the unique key of the ended job e.
:any_key_holder =
    SELECT o.id, o.tenant, o.order_key FROM :"schema".open_jobs AS o
    WHERE e.dedupe_scope = 'open' AND o.dedupe_scope = 'open' AND o.dedupe_key = e.dedupe_key
    UNION ALL
    SELECT o.id, o.tenant, o.order_key FROM :"schema".open_jobs AS o
    WHERE e.dedupe_scope = 'queued' AND o.dedupe_scope = 'queued' AND o.state = 'queued' AND o.dedupe_key = e.dedupe_key

-- That job, if it prevents a retry of e. One with the same order key does not, because it may be waiting for e. Nor
-- does the next run of a pass.
:unique_key_holder =
    SELECT * FROM (:any_key_holder) AS other
    WHERE (other.order_key = e.order_key) IS NOT TRUE AND e.dedupe_key <> 'pass:' || e.kind

-- The ended job e as a retry stores it: without its unique key, if a job of the same order key has that. A run of a
-- pass exchanges it for an order key: see order_open_run.
:as_retried =
    jsonb_populate_record(e, CASE
        WHEN e.dedupe_key = 'pass:' || e.kind
        THEN jsonb_build_object('dedupe_key', NULL, 'dedupe_scope', NULL, 'order_key', e.dedupe_key)
        WHEN e.order_key IS NOT NULL AND e.order_key = (SELECT other.order_key FROM (:any_key_holder) AS other)
        THEN jsonb_build_object('dedupe_key', NULL, 'dedupe_scope', NULL)
        ELSE '{}' END)

-- Whether the ended job with this id has no such duplicate.
:may_retry(id) =
    NOT EXISTS (SELECT FROM :"schema".ended_jobs AS e CROSS JOIN LATERAL (:unique_key_holder) AS holder
                WHERE e.id = {id} OFFSET 0)

-- The id and the limits of the first job that is parked for this limit key, unless it is paused. No job overtakes it.
:first_parked(key, now) =
    SELECT p.id, p.key_concurrency, p.key_rate_count FROM (
        SELECT p.* FROM :"schema".open_jobs AS p WHERE p.limit_key = {key} AND p.key_stage = 'limit'
        ORDER BY p.priority DESC, p.parked_at, p.id LIMIT 1
    ) AS p WHERE NOT :"schema".is_paused(p.kind, p.tenant, p.queue, {now})

-- The Substate of the job o. The function does not tell keys apart. A job that is set aside counts as due.
:substate(now) =
    CASE WHEN o.key_stage <> 'admitted' THEN 'waiting_for_key'
         WHEN o.set_aside_due IS NULL THEN :"schema".substate(o, {now}) END

-- How long the last run of an ended job took, or null unless it ran and is done. Times set by hand may be infinite.
:run_s(job) =
    CASE WHEN {job}.state = 'done' AND isfinite({job}.started_at) AND isfinite({job}.finished_at)
         THEN greatest(date_part('epoch', {job}.finished_at - {job}.started_at), 0) END

-- How far the time in a job's id is from its created_at, as after a long transaction. Times set by hand may be infinite.
:id_skew_s(job) =
    least(abs(('x' || encode(substr(uuid_send({job}.id), 1, 6), 'hex'))::bit(48)::bigint::double precision / 1000
              - date_part('epoch', {job}.created_at)), 1e12)

-- The row of a job table or of the view jobs with this id, for a lookup in a loop. With a plain =, a plan that was made
-- while ended_jobs was empty may read all of ended_jobs_kind, which ends with the id. Only the primary key has this order.
:job_by_id(table, id) =
    SELECT * FROM :"schema".{table} AS by_id WHERE by_id.id BETWEEN {id} AND {id} ORDER BY by_id.id LIMIT 1

-- The leased jobs that wait in their worker for a slot. Celery's worker records that. Rota's own does not
-- record the start of a short job (prefetch.sql), so such jobs count as running while their worker has slots for them.
-- Do not join it with the jobs: if the statistics show no leased job, the plan computes it anew for each one.
:prefetched_jobs =
    SELECT o.id, o.kind, o.tenant FROM :"schema".open_jobs AS o WHERE o.state = 'leased' AND o.prefetch_epoch = o.lease_epoch
    UNION ALL
    SELECT ranked.id, ranked.kind, ranked.tenant FROM (
        SELECT held.*, count(*) FILTER (WHERE held.shares_slots AND NOT held.over_limit)
                           OVER (PARTITION BY held.leased_by ORDER BY held.marked, held.started_at, held.id) AS slot
        FROM (
            SELECT o.id, o.kind, o.tenant, o.leased_by, o.started_at, mark.marked,
                   (s.facts ->> 'concurrency')::integer AS slots,
                   s.facts -> 'concurrency_kinds' ? o.kind AS shares_slots,
                   row_number() OVER (PARTITION BY o.leased_by, o.kind ORDER BY mark.marked, o.started_at, o.id)
                       > coalesce((s.kinds ->> o.kind)::integer, 0) AS over_limit
            FROM :"schema".open_jobs AS o
            LEFT JOIN LATERAL (SELECT * FROM :"schema".servers AS s WHERE s.holder = o.leased_by LIMIT 1) AS s ON true
            CROSS JOIN LATERAL (SELECT o.heartbeat_at = o.started_at - interval '1 microsecond' AS marked) AS mark
            WHERE o.state = 'leased' AND o.leased_by = ANY (ARRAY(
                SELECT DISTINCT m.leased_by FROM :"schema".open_jobs AS m
                WHERE m.state = 'leased' AND m.heartbeat_at < m.started_at))
        ) AS held
    ) AS ranked
    WHERE ranked.marked AND (ranked.over_limit OR ranked.shares_slots AND ranked.slot > nullif(ranked.slots, 0))

-- The seconds until a worker has to expire a job or examine a key, or null.
:conditions_due_s(now) =
    date_part('epoch', :"schema".conditions_due_at()) - date_part('epoch', {now})

-- Whether the job o is in open_jobs_delayed, and has been due for so long that an idle worker would have claimed it.
:needs_placing(now) =
    o.run_after > o.created_at AND o.execution_id IS NOT NULL AND o.state = 'queued' AND o.place = 'worker'
    AND o.placed_epoch IS DISTINCT FROM o.lease_epoch AND o.lease_epoch = coalesce(o.released_epoch, 0)
    AND o.run_after < {now} - interval '0.1 seconds'

-- Whether the worker s, a row of servers, claims the jobs of a kind that name this queue (null: none).
:claims_from(s, kind, queue) =
    ({s}.kinds ? {kind} AND CASE WHEN {queue} IS NULL THEN ({s}.facts -> 'guest_kinds' ? {kind}) IS NOT TRUE
                                 ELSE string_to_array({s}.role, ', ') && ARRAY[{queue}, 'all'] END)

-- The row `s` of the table schedules as a ScheduleRow. It is JSON text, which every driver returns alike.
:schedule_row =
    CAST(to_jsonb(s) || jsonb_build_object('payload', CAST(s.payload AS text), 'metadata', CAST(s.metadata AS text))
         AS text) AS schedule

-- The statement of close_batches.sql, without its result.
:close_batches(ids, limit, now) =
    WITH over AS MATERIALIZED (
        SELECT b.* FROM :"schema".batches AS b
        WHERE b.ended_at IS NULL AND ({ids}::uuid[] IS NULL OR b.id = ANY ({ids}))
          AND NOT EXISTS (SELECT FROM :"schema".open_jobs AS o WHERE o.batch_id = b.id)
        ORDER BY b.id LIMIT {limit}
        FOR UPDATE SKIP LOCKED
    ), counted AS MATERIALIZED (
        SELECT over.id, ended.*
        FROM over CROSS JOIN LATERAL (
            SELECT count(*) FILTER (WHERE e.state = 'done')::integer AS done,
                   count(*) FILTER (WHERE e.state = 'failed')::integer AS failed,
                   count(*) FILTER (WHERE e.state = 'cancelled')::integer AS cancelled,
                   count(*) FILTER (WHERE e.state = 'expired')::integer AS expired
            FROM :"schema".ended_jobs AS e WHERE e.batch_id = over.id
        ) AS ended
    ), followed AS MATERIALIZED (
        SELECT over.id, added.id AS then_id
        FROM over JOIN counted ON counted.id = over.id CROSS JOIN LATERAL :"schema".add_job(
            jsonb_build_object('kind', then_kind, 'priority', then_priority, 'tenant', :short_tenant(then_tenant),
                               'trace', then_trace, 'max_tries', then_max_tries, 'parent_id', then_parent_id,
                               'timeout_s', then_timeout_s)
            || coalesce(then_conditions, jsonb_build_object()),
            CASE jsonb_typeof(over.then_payload) WHEN 'object' THEN over.then_payload || jsonb_build_object(
                'batch', jsonb_build_object('id', over.id, 'jobs', over.jobs, 'done', counted.done,
                                            'failed', counted.failed, 'cancelled', counted.cancelled,
                                            'expired', counted.expired))
            ELSE over.then_payload END, {now}::timestamptz) AS added
        WHERE over.then_kind IS NOT NULL
    )
    UPDATE :"schema".batches AS b
    SET ended_at = coalesce({now}::timestamptz, now()), done = counted.done, failed = counted.failed,
        cancelled = counted.cancelled, expired = counted.expired, then_id = followed.then_id
    FROM counted LEFT JOIN followed ON followed.id = counted.id
    WHERE b.id = counted.id

-- Whether the runner c, a row like those of connected_runners, may run the job j, whose row in runner_jobs is r.
-- runners/matching.py has the same rules. create_job.sql explains the font-set key of a job that requires labels.
:runner_fits(c, j, r) =
    ({j}.place = {c}.target AND ({c}.org_id IS NULL OR {j}.tenant = {c}.org_id) AND {j}.kind = ANY ({c}.job_types)
     AND ({r}.runtime_digest IS NULL OR {r}.runtime_digest = {c}.runtime_digest)
     AND CASE WHEN cardinality({r}.required_labels) = 0 THEN {r}.fontset_key IS NULL OR {r}.fontset_key <= {c}.fontset_key
              ELSE {r}.fontset_version IS NULL OR {r}.fontset_key[2:] <= {c}.fontset_key END
     AND ({r}.template IS NULL OR {c}.templates IS NULL
          OR {r}.template IN (SELECT unnest(ARRAY[tag, split_part(tag, ':', 1)]) FROM unnest({c}.templates) AS tag))
     AND {r}.output_bytes_max <= {c}.output_bytes_max AND {r}.required_labels <@ {c}.labels)

-- Whether two work keys of runner_jobs are equal apart from their target. See stored_work_key in runners/gateway/api.py.
:is_same_work(a, b) =
    (replace({a}, '|OrgRunner|', '|CloudPool|') = replace({b}, '|OrgRunner|', '|CloudPool|'))

-- Whether the calling job has raised rota.Again since it created r, a row of runner_jobs. Its work then starts afresh.
:is_before_again(r) =
    EXISTS (SELECT FROM :"schema".open_jobs AS caller
            WHERE caller.id = {r}.execution_job AND caller.again_epoch >= {r}.execution_epoch)

-- Whether the connected runner c takes that job once it has a free slot.
:runner_would_take(c, j, r) =
    ({c}.takes_work AND {r}.job_id <> ALL ({c}.declined) AND :runner_fits({c}, {j}, {r}))

-- Whether the runner c rests from anything, or that job's work has failed or was refused anywhere. Otherwise its rank is 0.
:may_be_avoided(c, r) =
    ({c}.runner_id IN (SELECT machine FROM :"schema".failing_machines WHERE pool = 'runner' AND resting_since IS NOT NULL)
     OR {r}.refusing_builds IS NOT NULL OR EXISTS (SELECT FROM :"schema".machine_failures WHERE work = {r}.execution_id))

-- The machine_rank of a resting machine on which the work has failed.
:worst_rank =
    4

-- The machine_rank of the runner c for that job. If its build has refused the work, it is no better than the worst rank.
-- The first case only saves the call.
:runner_rank(c, j, r) =
    CASE WHEN NOT :may_be_avoided({c}, {r}) THEN 0
         ELSE :"schema".machine_rank('runner', {j}.kind, {c}.runner_id, {r}.execution_id, {j}.tenant, {r}.last_try)
              + CASE WHEN {c}.build = ANY ({r}.refusing_builds) THEN :worst_rank ELSE 0 END END

-- Whether the runner c, a row of runner_connections, has stopped so recently that it may be restarting.
:may_return(c, now) =
    ({c}.stopped_at > {now} - interval '30 seconds')

-- Whether such a runner fits that job, and has none of these builds.
:other_build_may_return(j, r, builds, now) =
    EXISTS (SELECT FROM :"schema".runner_connections AS away
            WHERE :may_return(away, {now}) AND away.build <> ALL ({builds}) AND :runner_fits(away, {j}, {r}))

-- Whether the runner c leaves that job to another, busy or not, because that one has a better rank.
:waits_for_other(c, j, r) =
    (SELECT own.rank > 0 AND EXISTS (SELECT FROM :"schema".connected_runners AS other
                                     WHERE :runner_would_take(other, {j}, {r}) AND :runner_rank(other, {j}, {r}) < own.rank)
     FROM (SELECT :runner_rank({c}, {j}, {r}) AS rank OFFSET 0) AS own)

-- How many of that job's preferred labels the runner c has.
:preferred_count(c, r) =
    (SELECT count(*) FROM unnest({r}.preferred_labels) AS label WHERE label = ANY ({c}.labels))

-- Whether claim_jobs.sql would give the session j, a row of session_callers, to a free slot of the connected runner c.
:would_start(c, j, now) =
    CASE WHEN :runner_would_take({c}, {j}, {j}) AND NOT {j}.is_disabled
         THEN ({j}.place <> 'CloudPool' OR {c}.org_cap IS NULL OR {j}.pool_slots < {c}.org_cap)
              AND NOT EXISTS (SELECT FROM :"schema".pauses_of({j}.kind, {j}.tenant, {now}))
              AND NOT :waits_for_other({c}, {j}, {j}) END

-- Whether the runner c rests from any job type for all tenants.
:is_resting(c) =
    {c}.runner_id IN (SELECT machine FROM :"schema".failing_machines
                      WHERE pool = 'runner' AND resting_since IS NOT NULL AND only_tenant IS NULL)

-- The connected runners that do not rest, and have a free slot that no waiting session is about to get.
:idle_runners(now) =
    WITH queued AS MATERIALIZED (SELECT * FROM :"schema".session_callers WHERE state = 'queued')
    SELECT c.* FROM :"schema".connected_runners AS c
    WHERE c.takes_work AND c.free_slots > 0 AND NOT EXISTS (SELECT FROM queued AS q WHERE :would_start(c, q, {now}))
      AND NOT :is_resting(c)
