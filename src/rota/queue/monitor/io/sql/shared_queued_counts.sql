-- Reads the shared count of queued jobs, by kind.
-- Parameters: $1 scopes to add up text[], $2 most seconds past the time for its renewal float8.
-- Rows: none if there is no such count. Otherwise counted_at, kind, count, due, retrying, suspended, keyed and
--   oldest_due_s float8 (null: none was due); one row with a null kind if these scopes have no jobs.
-- Locks: none.
-- Index: queued_counts_key.
SELECT latest.counted_at, q.kind, sum(q.jobs)::bigint AS count, sum(q.due)::bigint AS due,
       sum(q.retrying)::bigint AS retrying, sum(q.suspended)::bigint AS suspended, sum(q.keyed)::bigint AS keyed,
       extract(epoch FROM latest.counted_at - min(greatest(q.oldest_due_at, '0001-01-02 00:00+00'))
               FILTER (WHERE q.due > 0))::double precision AS oldest_due_s
FROM (SELECT a.counted_at FROM :"schema".queued_counts AS a
      WHERE a.scope = 'all' AND clock_timestamp() BETWEEN a.counted_at AND a.recount_at + make_interval(secs => $2)
      LIMIT 1) AS latest
LEFT JOIN :"schema".queued_counts AS q ON q.scope = ANY ($1::text[])
GROUP BY latest.counted_at, q.kind
