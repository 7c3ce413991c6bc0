-- Finds the descendants of these jobs, whether they are open or have ended.
-- The children that a job has added since its compensation began are left out.
-- Parameters: $1 ids uuid[], $2 include those children boolean.
-- Rows: id and is_open of each descendant. The given jobs are included, as not open.
-- Locks: none.
-- Index: open_jobs_parent, ended_jobs_parent and open_jobs_pkey.
WITH RECURSIVE family(id, open) AS (
    SELECT given.id, false FROM unnest($1::uuid[]) AS given(id)
    UNION
    SELECT child.id, child.open
    FROM family CROSS JOIN LATERAL (
        SELECT o.id, o.created_at, true AS open FROM :"schema".open_jobs AS o WHERE o.parent_id = family.id
        UNION ALL
        SELECT e.id, e.created_at, false FROM :"schema".ended_jobs AS e WHERE e.parent_id = family.id
    ) AS child
    WHERE $2::boolean OR (child.created_at > (
        SELECT :"schema".compensating_since(parent.id) FROM :"schema".open_jobs AS parent
        WHERE parent.id = family.id AND parent.compensation_asked_at IS NOT NULL)) IS NOT TRUE
)
SELECT family.id, family.open AS is_open FROM family
