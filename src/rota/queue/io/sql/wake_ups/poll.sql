-- The read-only query that a worker runs at most once a second. It reports when the next job is due, whether a lease
-- has expired, which of the worker's jobs are to be cancelled, what is paused, and whether more urgent jobs are waiting
-- in kinds whose slots are full.
-- Parameters: $kinds text[] (those with a free slot), $grace_s float8 (of a cancelled job).
--   Per full kind: $full_kinds text[], $full_lowest running priority integer[], $full_running jobs integer[].
--   As in claim.sql: $holder, $queues, $guests and $now.
--   The claim cursors, as in claim.sql: $cursors, $cursor_priorities, $cursor_run_afters, $cursor_ids and $cursor_ages.
--   $none_expired_s float8: the seconds since a poll found no expired lease (null: check all leases).
--   $takes text[]: the kinds that this worker runs (null: all), so that only leases which its sweep would end count as
--   expired. Changes of dependencies that were left to a sweep count as an expired lease too.
--   $within_s float8 or null: next_due_s then ignores later jobs, and may be that of any job that is due.
-- Rows: one: next_due_s float8 (0 or less: due now; null: nothing is queued), expired boolean, cancels uuid[],
--   schedule_due_s float8 (like next_due_s, for the stored schedules),
--   urgent_kinds text[] and urgent_priorities integer[] (the due jobs above the lowest running priority, at most as
--   many as are running), paused text[] (`SCOPE:NAME`, as in `kind:thumbnail`), webhooks boolean (a webhook delivery is
--   open), overrides jsonb (the limits that operators have set, by kind; null: none), conditions_due_s float8 (until
--   admit.sql has work), delayed boolean (place_delayed.sql has work).
-- Locks: none.
-- Index: open_jobs_next, open_jobs_lease, open_jobs_cancel, open_jobs_webhook, open_jobs_delayed, schedules_next.
WITH clock AS MATERIALIZED (
    SELECT :claim_time AS now
), head AS MATERIALIZED (
    -- When the first job of each kind and priority is due. It is read only as far as `due` needs it.
    SELECT :clamped(first.run_after) AS run_after
    FROM unnest($kinds::text[], :served_spans($kinds, $queues, $guests, :poll_horizon, :claim_time)) AS k(kind, span)
    CROSS JOIN LATERAL (
        SELECT next.run_after FROM :priority_levels($cursors::jsonb -> k.kind, $cursor_priorities, -2147483648)
        CROSS JOIN LATERAL (
            SELECT o.run_after FROM :"schema".open_jobs AS o
            WHERE :after_cursor($cursor_run_afters, $cursor_ids, $cursor_ages, :claim_time)
              -- Any job in the far future ends the scan, because all those behind it may be paused too.
              AND CASE WHEN o.run_after > :claim_time + interval '1 minute' THEN true
                       ELSE :may_claim($queues, $guests, :claim_time) END
            ORDER BY o.run_after, o.id LIMIT 1
        ) AS next
    ) AS first
    -- Most kinds have no job, which one probe shows. Without their cursors, it could be slow for the others.
    WHERE k.span IS NOT NULL AND ($cursors::jsonb -> k.kind IS NOT NULL OR (
        SELECT true FROM :"schema".open_jobs AS o WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = k.kind
        ORDER BY o.priority DESC LIMIT 1))
), due AS (
    SELECT coalesce((SELECT run_after FROM head WHERE $within_s IS NOT NULL AND run_after <= :claim_time LIMIT 1),
                    (SELECT min(run_after) FROM head)) AS run_after
), urgent AS MATERIALIZED (
    SELECT k.kind, waits.priority
    FROM unnest($full_kinds::text[], :served_spans($full_kinds, $queues, $guests, :claim_time, :claim_time),
                $full_lowest::integer[], $full_running::integer[]) AS k(kind, span, lowest, running)
    CROSS JOIN LATERAL (
        SELECT level.priority FROM :priority_levels($cursors::jsonb -> k.kind, $cursor_priorities, k.lowest + 1::bigint)
        CROSS JOIN LATERAL (
            SELECT FROM :"schema".open_jobs AS o
            WHERE :claimable_at_level(:claim_time)
            ORDER BY o.run_after, o.id
            LIMIT k.running
        ) AS due
        LIMIT k.running
    ) AS waits
    WHERE k.span IS NOT NULL
)
SELECT extract(epoch FROM due.run_after - clock.now)::double precision AS next_due_s,
       EXISTS (SELECT FROM :"schema".open_jobs AS o
               WHERE o.state = 'leased' AND o.place = 'worker' AND o.lease_until < clock.now
                 AND o.lease_until > coalesce(clock.now - make_interval(secs => 1 + $none_expired_s), '-infinity')
                 AND ($takes::text[] IS NULL OR o.kind = ANY ($takes) OR o.tries < coalesce(o.max_tries, 1)
                      OR o.cancel_asked_at IS NOT NULL))
           OR EXISTS (SELECT FROM :"schema".open_jobs AS o
                      WHERE o.cancel_asked_at IS NOT NULL AND o.place = 'worker'
                        AND o.cancel_asked_at < clock.now - make_interval(secs => $grace_s))
           OR :"schema".has_dependency_changes() AS expired,
       ARRAY(SELECT o.id FROM :"schema".open_jobs AS o
             WHERE o.cancel_asked_at IS NOT NULL AND o.leased_by = $holder) AS cancels,
       (SELECT date_part('epoch', coalesce(s.retry_at, s.due_at, s.timing_set_at)) - date_part('epoch', clock.now)
        FROM :"schema".schedules AS s WHERE NOT s.paused
        ORDER BY coalesce(s.retry_at, s.due_at, s.timing_set_at) LIMIT 1) AS schedule_due_s,
       ARRAY(SELECT urgent.kind FROM urgent) AS urgent_kinds,
       ARRAY(SELECT urgent.priority FROM urgent) AS urgent_priorities,
       ARRAY(SELECT p.scope || ':' || p.name FROM :"schema".active_pauses(clock.now) AS p ORDER BY 1) AS paused,
       (SELECT o.state FROM :"schema".open_jobs AS o WHERE o.kind = 'rota.webhook' ORDER BY o.state LIMIT 1)
           IS NOT NULL AS webhooks,
       (SELECT jsonb_object_agg(v.kind, :override_limits) FROM :"schema".limit_overrides AS v) AS overrides,
       :conditions_due_s(clock.now) AS conditions_due_s,
       (SELECT o.run_after FROM :"schema".open_jobs AS o WHERE :needs_placing(clock.now) ORDER BY o.run_after LIMIT 1)
           IS NOT NULL AS delayed
FROM clock CROSS JOIN due
