-- Returns the ids of the newest jobs that meet the conditions of a search which an index can serve. Both tables are
-- read in one snapshot, so a job that ends meanwhile is not missed. matches.sql checks the other conditions.
-- Parameters: the ids $below uuid and from $lowest uuid, $limit integer, $states text[], $without_tenant boolean (also
--   jobs without a tenant), $kinds_without_tenant text[] (the kinds that have such jobs queued; null: unknown), $newest
--   integer (how many of a table's newest rows to read before using an index that is not in the order of ids).
--   Each null for any: $kinds text[], $tenant text, $due boolean, $batch_id uuid, $parent_id uuid, $substates text[]
--   (of queued jobs), $queues text[] (of open jobs).
-- Rows: one: ids uuid[], newest first.
-- Locks: none.
-- Index: the primary keys, ended_jobs_kind, ended_jobs_tenant, and the partial indexes of open_jobs. One plan serves all
--   parameters, so each way of finding jobs is a branch that a condition on the parameters turns on.
--   Unlike =, BETWEEN and = ANY keep a column in the sort order, which only the intended index then provides.
WITH RECURSIVE open_wanted AS NOT MATERIALIZED (
    SELECT o.id, o.kind, o.state, o.place, o.run_after, o.batch_id, o.parent_id, o.queue,
           o.state = ANY ($states::text[]) AND ($kinds::text[] IS NULL OR o.kind = ANY ($kinds))
           AND ($tenant::text IS NULL OR o.tenant = $tenant OR $without_tenant::boolean AND o.tenant IS NULL)
           AND ($due::boolean IS NULL OR (coalesce(o.set_aside_due, o.run_after) <= now()) = $due)
           AND :in_queues(o, $queues)
           AND ($substates::text[] IS NULL OR o.state <> 'queued' OR :substate(now()) = ANY ($substates))
           AND ($batch_id::uuid IS NULL OR o.batch_id = $batch_id)
           AND ($parent_id::uuid IS NULL OR o.parent_id = $parent_id) AS wanted
    FROM :"schema".open_jobs AS o
), ended_wanted AS NOT MATERIALIZED (
    SELECT e.id, e.batch_id, e.parent_id,
           e.state = ANY ($states) AND ($kinds IS NULL OR e.kind = ANY ($kinds))
           AND ($tenant IS NULL OR e.tenant = $tenant OR $without_tenant AND e.tenant IS NULL)
           AND ($batch_id IS NULL OR e.batch_id = $batch_id)
           AND ($parent_id IS NULL OR e.parent_id = $parent_id) AS wanted
    FROM :"schema".ended_jobs AS e
), asked AS MATERIALIZED (
    SELECT ARRAY(SELECT s FROM unnest($states) AS s WHERE s NOT IN ('queued', 'leased')) AS ended_states,
           $batch_id IS NOT NULL OR $parent_id IS NOT NULL AS related

-- Open jobs have no index for searches, which would slow enqueueing. Common ones are among the newest rows. Rare ones
-- are read from the indexes of claims and sorted.
), open_newest AS MATERIALIZED (
    SELECT w.id
    FROM (SELECT * FROM open_wanted AS o WHERE o.id < $below::uuid AND o.id >= $lowest::uuid
          ORDER BY o.id DESC LIMIT $newest::integer) AS w
    WHERE w.wanted AND $states && '{queued,leased}'
    LIMIT $limit::integer
), open_rare AS MATERIALIZED (
    SELECT FROM asked
    WHERE CASE WHEN $states && '{queued,leased}' AND (SELECT count(*) FROM open_newest) < $limit
               THEN (SELECT o.id FROM :"schema".open_jobs AS o WHERE o.id < $below AND o.id >= $lowest
                     ORDER BY o.id DESC OFFSET $newest LIMIT 1) IS NOT NULL END
), all_queued_kinds (kind) AS (
    (SELECT o.kind FROM :"schema".open_jobs AS o WHERE o.state = 'queued' AND o.place = 'worker' ORDER BY 1 LIMIT 1)
    UNION ALL
    SELECT (SELECT o.kind FROM :"schema".open_jobs AS o
            WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind > k.kind ORDER BY 1 LIMIT 1)
    FROM all_queued_kinds AS k WHERE k.kind IS NOT NULL
), queued_kinds AS MATERIALIZED (
    SELECT k.kind,
           -- Whether all queued jobs of the kind have a wanted tenant, so that the index alone can answer.
           $tenant IS NULL OR $without_tenant AND (
               SELECT o.tenant COLLATE "C" FROM :"schema".open_jobs AS o
               WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = k.kind AND o.tenant IS NOT NULL
               ORDER BY 1 LIMIT 1) IS NULL AS whole
    FROM all_queued_kinds AS k
    WHERE 'queued' = ANY ($states) AND NOT (SELECT asked.related FROM asked) AND ($kinds IS NULL OR k.kind = ANY ($kinds))
), open_indexed AS (
    SELECT o.id FROM open_wanted AS o
    WHERE NOT (SELECT asked.related FROM asked) AND o.state = 'leased' AND o.wanted IS TRUE
    UNION ALL
    SELECT o.id FROM open_wanted AS o
    WHERE NOT (SELECT asked.related FROM asked) AND o.state = 'queued' AND o.place <> 'worker' AND o.wanted IS TRUE
    UNION ALL
    SELECT o.id FROM open_wanted AS o WHERE o.batch_id = $batch_id AND o.wanted IS TRUE
    UNION ALL
    SELECT o.id FROM open_wanted AS o WHERE $batch_id IS NULL AND o.parent_id = $parent_id AND o.wanted IS TRUE
    UNION ALL
    SELECT found.id FROM queued_kinds AS k CROSS JOIN LATERAL (
        SELECT o.id, o.run_after FROM :"schema".open_jobs AS o
        WHERE k.whole AND o.state = 'queued' AND o.place = 'worker' AND o.kind = k.kind
        UNION ALL
        (SELECT o.id, o.run_after FROM :"schema".open_jobs AS o
         WHERE $tenant IS NOT NULL AND o.state = 'queued' AND o.place = 'worker' AND o.kind = k.kind
           AND o.tenant COLLATE "C" BETWEEN $tenant AND $tenant AND o.tenant IS NOT NULL
         ORDER BY o.tenant COLLATE "C")
        UNION ALL
        SELECT o.id, o.run_after FROM :"schema".open_jobs AS o
        WHERE $without_tenant AND NOT k.whole
          AND ($kinds_without_tenant::text[] IS NULL OR k.kind = ANY ($kinds_without_tenant))
          AND o.state = 'queued' AND o.place = 'worker' AND o.kind = k.kind AND o.tenant IS NULL
        OFFSET 0) AS found
    WHERE $substates IS NULL AND $queues IS NULL AND ($due IS NULL OR $due = CASE
        WHEN found.run_after <> :never THEN found.run_after <= now()
        ELSE (SELECT o.set_aside_due IS NOT NULL FROM :"schema".open_jobs AS o WHERE o.id = found.id) END)
    UNION ALL
    SELECT found.id FROM queued_kinds AS k CROSS JOIN LATERAL (
        SELECT named.id FROM (SELECT DISTINCT unnest($queues)) AS q(name) CROSS JOIN LATERAL (
            SELECT o.id FROM open_wanted AS o
            WHERE o.state = 'queued' AND o.queue IS NOT NULL AND o.kind = k.kind
              AND o.queue COLLATE "C" BETWEEN q.name AND q.name AND o.wanted IS TRUE
            ORDER BY o.queue COLLATE "C" OFFSET 0) AS named
        UNION ALL
        (SELECT o.id FROM open_wanted AS o
         WHERE :kind_in_queues(k.kind, $queues) AND o.state = 'queued' AND o.place = 'worker' AND o.kind = k.kind
           AND (o.queue IS NULL AND o.wanted) IS TRUE OFFSET 0)
        OFFSET 0) AS found
    WHERE $substates IS NULL AND $queues IS NOT NULL
    UNION ALL
    -- A substate needs the row, which the index spares the jobs that are due.
    SELECT found.id FROM queued_kinds AS k CROSS JOIN LATERAL (
        SELECT o.id FROM open_wanted AS o
        WHERE o.state = 'queued' AND o.place = 'worker' AND o.kind = k.kind AND o.run_after > now() AND o.wanted IS TRUE
        OFFSET 0) AS found
    WHERE $substates IS NOT NULL

-- Ended jobs. Without a kind, the newest rows are tried first here too, which is cheaper than visiting every kind.
), ended_floor AS MATERIALIZED (
    SELECT coalesce((SELECT n.id FROM open_newest AS n ORDER BY n.id DESC OFFSET $limit - 1), $lowest) AS id
), ended_newest AS MATERIALIZED (
    SELECT w.id
    FROM (SELECT * FROM ended_wanted AS e WHERE e.id < $below AND e.id >= (SELECT f.id FROM ended_floor AS f)
          ORDER BY e.id DESC LIMIT $newest) AS w
    WHERE w.wanted AND (SELECT asked.related OR $kinds IS NULL AND 'done' = ANY ($states) FROM asked)
    LIMIT $limit
), ended_kinds (kind) AS (
    (SELECT e.kind COLLATE "C" FROM :"schema".ended_jobs AS e ORDER BY 1 LIMIT 1)
    UNION ALL
    SELECT (SELECT e.kind COLLATE "C" FROM :"schema".ended_jobs AS e WHERE e.kind COLLATE "C" > k.kind
            ORDER BY 1 LIMIT 1)
    FROM ended_kinds AS k WHERE k.kind IS NOT NULL
), ended_groups AS MATERIALIZED (
    SELECT k.kind, s.state, f.id AS lowest
    FROM asked CROSS JOIN ended_floor AS f CROSS JOIN unnest(asked.ended_states) AS s (state) CROSS JOIN (
        SELECT DISTINCT unnest($kinds) COLLATE "C" AS kind
        UNION ALL
        SELECT k.kind FROM ended_kinds AS k WHERE $kinds IS NULL AND k.kind IS NOT NULL) AS k
    WHERE NOT asked.related
), ended_indexed AS (
    SELECT found.id FROM ended_groups AS g CROSS JOIN unnest('{true,false}'::boolean[]) AS t (absent) CROSS JOIN LATERAL (
        SELECT e.id FROM :"schema".ended_jobs AS e
        WHERE e.kind COLLATE "C" = ANY (ARRAY[g.kind]) AND e.state COLLATE "C" = g.state
          AND (e.tenant IS NULL) = t.absent AND e.id < $below AND e.id >= g.lowest
        ORDER BY e.kind COLLATE "C" DESC, e.id DESC LIMIT $limit) AS found
    WHERE $tenant IS NULL OR $without_tenant AND t.absent
    UNION ALL
    SELECT found.id FROM ended_groups AS g CROSS JOIN LATERAL (
        SELECT e.id FROM :"schema".ended_jobs AS e
        WHERE e.tenant IS NOT NULL AND e.tenant COLLATE "C" = ANY (ARRAY[$tenant]) AND e.kind COLLATE "C" = g.kind
          AND e.state COLLATE "C" = g.state AND e.id < $below AND e.id >= g.lowest
          -- This lowers the estimate. With few tenants, the planner would take the range of ids for narrower.
          AND e.tenant COLLATE "C" BETWEEN $tenant AND $tenant
        ORDER BY e.tenant COLLATE "C" DESC, e.id DESC LIMIT $limit) AS found
    WHERE $tenant IS NOT NULL
    UNION ALL
    SELECT e.id FROM ended_wanted AS e WHERE e.batch_id = $batch_id AND e.wanted IS TRUE
    UNION ALL
    SELECT e.id FROM ended_wanted AS e WHERE $batch_id IS NULL AND e.parent_id = $parent_id AND e.wanted IS TRUE
)
SELECT ARRAY(
    SELECT id FROM open_newest
    UNION
    (SELECT id FROM (SELECT id FROM open_indexed OFFSET 0) AS o
     WHERE EXISTS (SELECT FROM open_rare) AND id < $below AND id >= $lowest ORDER BY id DESC LIMIT $limit)
    UNION
    SELECT id FROM ended_newest
    UNION
    (SELECT id FROM (SELECT id FROM ended_indexed OFFSET 0) AS e
     WHERE (SELECT count(*) FROM ended_newest) < $limit AND id < $below AND id >= $lowest ORDER BY id DESC LIMIT $limit)
    ORDER BY id DESC LIMIT $limit) AS ids
