-- Records a run of an entry, unless another process has. Celery compares the time with the sender's clock.
-- Parameters: $1 name text, $2 task text, $3 the run uuid, $4 its Unix time float8, $5 a worker has sent it boolean.
-- Rows: none.
-- Locks: the row.
-- Index: celery_schedules_pkey.
UPDATE :"schema".celery_schedules
SET last_run_at = to_timestamp($4::float8), next_run = gen_random_uuid(), ran_in_worker = $5::boolean
WHERE name = $1::text AND task = $2::text AND next_run = $3::uuid
