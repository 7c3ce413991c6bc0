-- Returns the request bodies of deliveries.
-- Parameters: $1 deliveries uuid[].
-- Rows, one for each event: ids uuid[] (its deliveries among those), body.
-- Locks: none.
-- Index: the primary keys, one lookup per id regardless of statistics.
SELECT wanted.ids, (SELECT e.body FROM :"schema".webhook_emitted_events AS e WHERE e.id = wanted.event_id) AS body
FROM (
    SELECT (SELECT d.event_id FROM :"schema".webhook_event_deliveries AS d WHERE d.id = given.id) AS event_id,
           array_agg(given.id) AS ids
    FROM unnest($1::uuid[]) AS given(id) GROUP BY 1
) AS wanted
