-- Sends a message to a job. It runs on any driver's connection, and a refusal leaves the transaction usable.
-- Parameters: $1 job id text (a uuid), $2 name text, $3 value text (JSON), $4 its notes text, $5 key text or null,
--   $6 now timestamptz or null.
-- Rows: one: stored boolean (false: a duplicate), job_exists boolean, refusal text (null: none).
-- Locks: the message's key. During the commit also the mailbox, the receives that wait for it, and the job if it is
--   suspended at one. It sends a NOTIFY at commit if that makes the job due and a worker is idle.
-- Index: messages_key, messages_unread, steps_receiving and the primary keys.
SELECT s.stored, s.job_exists, s.refusal
FROM :"schema".offer_message(CAST(CAST($1 AS text) AS uuid), CAST($2 AS text), CAST($3 AS text), CAST($4 AS text),
                             CAST($5 AS text), CAST($6 AS timestamptz)) AS s
