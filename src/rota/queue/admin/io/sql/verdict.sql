-- Returns whether a task has accepted or rejected the value that was sent for one of its waits or receives.
-- Parameters: $1 id uuid, $2 the step text, $3 the value text, $4 a time before it was sent timestamptz.
-- Rows: one if the job exists: state, is_accepted boolean (a step gets its turn once its value has passed the check),
--   rejection text or null.
-- Locks: none.
-- Index: the primary keys.
SELECT j.state,
       EXISTS (SELECT FROM :"schema".steps AS s
               WHERE s.job_id = j.id AND s.name = $2::text AND s.state = 'done' AND NOT s.abandoned AND s.result = $3::text
                 AND (s.turn IS NOT NULL OR j.state = 'done')) AS is_accepted,
       (SELECT r.reason
        FROM (SELECT * FROM :"schema".rejected_values AS r WHERE r.job_id = j.id ORDER BY r.number DESC LIMIT 100) AS r
        WHERE r.step = $2 AND r.value = $3 AND r.sent_at >= $4::timestamptz LIMIT 1) AS rejection
FROM (SELECT $1::uuid AS id) AS given
CROSS JOIN LATERAL (SELECT j.id, j.state FROM (:job_by_id(jobs, given.id)) AS j) AS j
