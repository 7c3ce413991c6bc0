-- Finds the job ids just below and just above each given id. They decide how many digits identify a job.
-- Parameters: $1 ids uuid[].
-- Rows: id; two at most for each given id.
-- Locks: none.
-- Index: the primary keys, two lookups in each for each given id.
SELECT adjacent.id
FROM unnest($1::uuid[]) AS given (id) CROSS JOIN LATERAL (
    (SELECT j.id FROM :"schema".jobs AS j WHERE j.id < given.id ORDER BY j.id DESC LIMIT 1)
    UNION ALL
    (SELECT j.id FROM :"schema".jobs AS j WHERE j.id > given.id ORDER BY j.id LIMIT 1)
) AS adjacent
