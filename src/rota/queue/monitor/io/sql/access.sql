-- Checks whether this session can use the summaries, and whether the queue is too long to count for each reader.
-- Parameters: $1 most open jobs to count for each reader integer (null: do not check).
-- Rows: one: readable boolean (the role may read the summaries and the workers), writable boolean (the session is not
--   read-only), queues_readable boolean (it may read the other tables of queues.sql), is_standby boolean,
--   long_queue boolean.
-- Locks: none.
-- Index: open_jobs_pkey, from the newest job, because the dead entries of claimed jobs are at the other end.
SELECT (SELECT bool_and(has_table_privilege(format('%I.%I', :'schema', name), 'SELECT'))
        FROM unnest('{rollup,ended_counts,ended_series,ended_changes,queued_counts,servers}'::text[]) AS name) AS readable,
       NOT current_setting('transaction_read_only')::boolean AS writable,
       (SELECT bool_and(has_table_privilege(format('%I.%I', :'schema', name), 'SELECT'))
        FROM unnest('{pauses,queue_pauses,declared_kinds}'::text[]) AS name) AS queues_readable,
       pg_is_in_recovery() AS is_standby,
       $1::integer IS NOT NULL AND (
           SELECT o.id FROM :"schema".open_jobs AS o ORDER BY o.id DESC OFFSET $1 LIMIT 1) IS NOT NULL AS long_queue
