-- Like claim_shared.sql, but the places go to the oldest jobs of the highest priority, whatever their kinds. Queues have
-- equal chances, and the jobs that name none count as a queue for each kind.
-- Parameters: $1 to $26 as in claim_shared.sql.
-- Rows: as in claim_shared.sql.
-- Locks: as in claim_shared.sql.
-- Index: as in claim_shared.sql.
WITH :due_kinds, line AS MATERIALIZED (
    SELECT *, :of_kind($2::integer[], number) AS free, coalesce(($23::integer[])[number], 0) AS prefetch
    FROM due WHERE (first < ($5::integer[])[number]) IS NOT TRUE
    ORDER BY priority DESC, ($24::integer[])[number]
), place AS (
    SELECT k.number
    FROM line AS k CROSS JOIN LATERAL (
        SELECT k.first AS priority, (k.marks -> 0)::integer - 1 + array_position(
            ($7::integer[])[(k.marks -> 0)::integer:(k.marks -> 1)::integer], k.first) AS mark
    ) AS level CROSS JOIN LATERAL (
        SELECT o.queue, o.run_after, o.id FROM :"schema".open_jobs AS o
        WHERE o.run_after <= :claim_time AND :queued_at_level($8, $9, $10, $13, $14, :claim_time)
        ORDER BY o.run_after, o.id LIMIT least(k.free, $26::integer)
    ) AS job
    WHERE k.priority = (SELECT priority FROM line WHERE free > 0 OR prefetch = 0 LIMIT 1)
    ORDER BY row_number() OVER (PARTITION BY coalesce(job.queue, k.kind) COLLATE "C" ORDER BY job.run_after, job.id),
             random()
    LIMIT $26
), :claim_places
