-- Finds the priority of the job that claim.sql would take next, for each kind.
-- Parameters: $kinds text[]. As in claim.sql: $queues, $guests and $now.
--   The claim cursors, as in claim.sql: $cursors, $cursor_priorities, $cursor_run_afters, $cursor_ids and $cursor_ages.
-- Rows: kind and priority, for the kinds with a due job. Jobs of paused tenants do not count.
-- Locks: none.
-- Index: open_jobs_next.
SELECT *
FROM (SELECT k.kind, :first_priority($cursors::jsonb -> k.kind, :claim_time)
      FROM :claim_time AS clock(now),
           unnest($kinds::text[], :served_spans($kinds, $queues, $guests, clock.now, clock.now)) AS k(kind, span)
      OFFSET 0) AS head(kind, priority)
WHERE head.priority IS NOT NULL
