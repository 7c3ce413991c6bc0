-- Stores Celery's results, chords and schedules.

CREATE TABLE :"schema".celery_values (
    key text COLLATE "C" PRIMARY KEY,
    value bytea NOT NULL,
    expires_at timestamptz
);
CREATE INDEX celery_values_expiry ON :"schema".celery_values (expires_at);

CREATE TABLE :"schema".celery_chords (
    id text COLLATE "C" PRIMARY KEY,
    run uuid NOT NULL DEFAULT gen_random_uuid(),
    size integer,
    added integer NOT NULL DEFAULT 0,
    returned integer NOT NULL DEFAULT 0,
    changed_at timestamptz NOT NULL DEFAULT now()
);

CREATE TABLE :"schema".celery_chord_parts (
    chord_id text COLLATE "C" REFERENCES :"schema".celery_chords ON DELETE CASCADE,
    task_id text COLLATE "C",
    group_index integer,
    returned_at timestamptz NOT NULL DEFAULT now(),
    value bytea NOT NULL,
    PRIMARY KEY (chord_id, task_id)
);

CREATE TABLE :"schema".celery_schedules (
    name text,
    task text,
    holder uuid NOT NULL,
    held_until timestamptz NOT NULL,
    last_run_at timestamptz NOT NULL DEFAULT now(),
    ran_in_worker boolean NOT NULL DEFAULT false,
    next_run uuid NOT NULL DEFAULT gen_random_uuid(),
    PRIMARY KEY (name, task)
) WITH (fillfactor = 50);

CREATE TABLE :"schema".celery_unreported (
    job_id uuid PRIMARY KEY,
    held_until timestamptz NOT NULL DEFAULT now()
);
CREATE INDEX celery_unreported_due ON :"schema".celery_unreported (held_until);
