-- Returns a page of the deliveries of one event or of one event type, newest first. It reads the events of the type,
-- or a target's deliveries if only undelivered ones are wanted, because those are few.
-- Parameters: $event_id uuid, $event_type text (one of them may be null), $target_id uuid (null: any), $tenant text (of
--   the targets; null: any), $states text[] (all, or one), $limit integer.
--   The delivery that the page starts before: $before_event uuid, $before_id uuid.
-- Rows: id, event_id.
-- Locks: none.
-- Index: webhook_emitted_events_type, one step for each event, and webhook_event_deliveries_event; or
--   webhook_event_deliveries_target (see page_deliveries.sql). A tenant's targets have only that tenant's events.
--   With plain comparisons of the type and the tenant, the planner would expect few rows, and sort them all.
WITH RECURSIVE event(id) AS (
    SELECT coalesce($event_id::uuid, $before_event::uuid)
    WHERE $event_id IS NOT NULL OR $target_id::uuid IS NULL OR 'delivered' = ANY ($states::text[])
    UNION ALL
    SELECT earlier.id FROM event CROSS JOIN LATERAL (
        SELECT e.id FROM :"schema".webhook_emitted_events AS e
        WHERE (lower(e.type COLLATE "C"), e.id) < (lower($event_type::text COLLATE "C"), event.id)
          AND (lower(e.type COLLATE "C"), e.id) > (lower($event_type COLLATE "C"),
                                                   '00000000-0000-0000-0000-000000000000')
          AND CASE WHEN $tenant::text IS NULL THEN true ELSE e.tenant = $tenant END
        ORDER BY lower(e.type COLLATE "C") DESC, e.id DESC LIMIT 1
    ) AS earlier
    WHERE $event_id IS NULL
)
-- The lateral join keeps the order of its inputs. An ORDER BY would read all events of the type.
(SELECT d.id, d.event_id
 FROM event CROSS JOIN LATERAL (
     SELECT d.id, d.event_id FROM (SELECT * FROM :"schema".webhook_event_deliveries WHERE event_id = event.id OFFSET 0) AS d
     WHERE (d.event_id, d.id) < ($before_event, $before_id::uuid)
       AND ($target_id IS NULL OR d.target_id = $target_id) AND d.state = ANY ($states)
       AND (SELECT $tenant IS NULL OR t.tenant = $tenant FROM :"schema".webhook_targets AS t WHERE t.id = d.target_id)
       AND ($event_id IS NULL OR $event_type IS NULL OR lower($event_type COLLATE "C") = (
           SELECT lower(e.type COLLATE "C") FROM :"schema".webhook_emitted_events AS e WHERE e.id = $event_id))
     ORDER BY d.id DESC
 ) AS d
 LIMIT $limit)
UNION ALL
(SELECT d.id, d.event_id FROM :"schema".webhook_event_deliveries AS d
 WHERE $event_id IS NULL AND $target_id IS NOT NULL AND 'delivered' <> ALL ($states)
   AND (d.target_id, d.state, d.id) < ($target_id, $states[1], $before_id)
   AND (d.target_id, d.state) >= ($target_id, $states[1])
   AND (SELECT lower(e.type COLLATE "C") = lower($event_type COLLATE "C") FROM :"schema".webhook_emitted_events AS e
        WHERE e.id = d.event_id)
 ORDER BY d.target_id DESC, d.state DESC, d.id DESC LIMIT $limit)
