-- Appends items to the streams of any jobs, fenced by epoch.
-- Parameters: per append, $ids uuid[] (of the jobs), $epochs bigint[], $sequences bigint[], $items text[] (JSON
--   arrays). The limits of one job: $items_max bigint, $bytes_max bigint.
--   $holder text (null: any holder), $now timestamptz or null.
-- Rows: the outcome of each append, in order.
-- Locks: the jobs, FOR KEY SHARE SKIP LOCKED (see record_steps.sql), and their rows in streams.
-- Index: open_jobs_pkey, streams_pkey, stream_items_places, steps_pkey.
SELECT :"schema".append_to_stream(g.id, g.epoch, $holder::text, g.sequence, g.items::jsonb, $items_max::bigint,
                                  $bytes_max::bigint, coalesce($now::timestamptz, now())) AS outcome
FROM unnest($ids::uuid[], $epochs::bigint[], $sequences::bigint[], $items::text[])
     WITH ORDINALITY AS g(id, epoch, sequence, items, n)
ORDER BY g.n
