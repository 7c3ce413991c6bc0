-- Returns the first jobs of each group that is related to a job, with the counts of the whole group.
-- Parameters: $1 id uuid, $2 its parent uuid or null, $3 tenant text (leaves out other tenants' jobs and deleted ones;
--   null: none), $4 most jobs to return of each group integer, $5 most children and dependents to read integer, $6 most
--   joins integer.
-- Rows, by group and in order: relation (parent, child, join, after or dependent), name (of a join), id, kind, state,
--   exists boolean, tenant, step, error, counts jsonb (by state), exact boolean.
-- Locks: none.
-- Index: open_jobs_parent, ended_jobs_parent, steps_pkey, dependencies_pkey, dependencies_dependents, the primary keys.
WITH child AS MATERIALIZED (
    SELECT j.id, j.kind, j.state, j.tenant, CASE WHEN j.state <> 'done' THEN :shown_error(j, $3::text, j.last_error) END AS error
    FROM :"schema".jobs AS j WHERE j.parent_id = $1::uuid LIMIT $5::integer
), dependent AS MATERIALIZED (
    SELECT d.job_id, d.step FROM :"schema".dependencies AS d WHERE d.awaited_id = $1 AND d.type <> 'spawn' LIMIT $5
), named AS (
    (SELECT 'join' AS relation, s.name AS name, s.number FROM :"schema".steps AS s
     WHERE s.job_id = $1 AND s.type = 'join' ORDER BY s.state <> 'waiting', s.number DESC LIMIT $6::integer)
    UNION ALL
    SELECT 'after', '', 0
), link(relation, name, number, position, id, step, kind, state, error) AS (
    SELECT named.relation, named.name, named.number, d.position, d.awaited_id, NULL, d.kind, d.state, d.error
    FROM named CROSS JOIN LATERAL (
        SELECT d.* FROM :"schema".dependencies AS d WHERE d.job_id = $1 AND d.step = named.name OFFSET 0
    ) AS d
    UNION ALL
    -- A spawned job may have been deleted, or may be a duplicate with another parent.
    SELECT 'child', '', 0, 0, other.id, NULL, d.kind, d.state, d.error
    FROM (SELECT d.awaited_id FROM :"schema".dependencies AS d WHERE d.job_id = $1 AND d.type = 'spawn'
          EXCEPT SELECT child.id FROM child) AS other(id)
    CROSS JOIN LATERAL (
        SELECT d.* FROM :"schema".dependencies AS d
        WHERE d.awaited_id = other.id AND uuid_send(d.job_id) = uuid_send($1) LIMIT 1
    ) AS d
    UNION ALL
    SELECT 'dependent', '', 0, 0, dependent.job_id, nullif(dependent.step, ''), NULL, NULL, NULL FROM dependent
    UNION ALL
    SELECT 'parent', '', 0, 0, $2::uuid, NULL, NULL, NULL, NULL
), member AS (
    SELECT 'child' AS relation, '' AS name, 0 AS number, 0 AS position, child.id, child.kind, child.state,
           true AS exists, NULL AS step, child.error, child.tenant
    FROM child
    UNION ALL
    SELECT link.relation, link.name, link.number, link.position, link.id, coalesce(j.kind, link.kind),
           coalesce(j.state, link.state), j.kind IS NOT NULL, link.step, coalesce(j.error, link.error), j.tenant
    FROM link LEFT JOIN LATERAL (
        SELECT j.kind, j.state, j.tenant, :shown_error(j, $3, coalesce(j.last_error, link.error)) AS error
        FROM (:job_by_id(jobs, link.id)) AS j
    ) AS j ON true
), ranked AS MATERIALIZED (
    SELECT m.*, row_number() OVER (
        PARTITION BY m.relation, m.name
        ORDER BY array_position(ARRAY['failed', 'expired', 'cancelled', 'leased', 'queued'], m.state), m.position, m.id
    ) AS rank
    FROM member AS m
    WHERE m.state IS NOT NULL AND ($3::text IS NULL OR m.exists AND coalesce(m.tenant, $3) = $3)
), counted AS MATERIALIZED (
    SELECT c.relation, c.name, jsonb_object_agg(c.state, c.jobs) AS counts
    FROM (SELECT r.relation, r.name, r.state, count(*) AS jobs FROM ranked AS r GROUP BY 1, 2, 3) AS c
    GROUP BY 1, 2
)
SELECT r.relation, nullif(r.name, '') AS name, r.id, r.kind, r.state, r.exists, r.tenant,
       CASE WHEN r.relation NOT IN ('child', 'join') THEN r.step
            ELSE (SELECT min(d.step) FROM :"schema".dependencies AS d
                  WHERE d.awaited_id = r.id AND uuid_send(d.job_id) = uuid_send($1) AND d.type = 'spawn') END AS step,
       CASE WHEN r.state IN ('failed', 'cancelled', 'expired') THEN left(r.error, 2000) END AS error,
       (SELECT c.counts FROM counted AS c WHERE c.relation = r.relation AND c.name = r.name) AS counts,
       CASE r.relation WHEN 'child' THEN (SELECT count(*) < $5 FROM child)
                       WHEN 'dependent' THEN (SELECT count(*) < $5 FROM dependent) ELSE true END AS exact
FROM ranked AS r
WHERE r.rank <= $4::integer
ORDER BY r.relation, r.number, r.name, r.position, r.id
