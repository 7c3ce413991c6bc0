-- The tables of rota.contrib.celery. They stay empty without it.

-- Celery's key-value store: results, saved groups and revoked IDs.
CREATE TABLE :"schema".celery_values (
    key text COLLATE "C" PRIMARY KEY,
    value bytea NOT NULL,
    expires_at timestamptz  -- null: never
);
CREATE INDEX celery_values_expiry ON :"schema".celery_values (expires_at);

-- The chords whose callback has not been sent.
CREATE TABLE :"schema".celery_chords (
    id text COLLATE "C" PRIMARY KEY,
    run uuid NOT NULL DEFAULT gen_random_uuid(),  -- tells two runs of one frozen signature apart
    size integer,  -- null until Celery has counted the header
    added integer NOT NULL DEFAULT 0,  -- by Task.add_to_chord
    returned integer NOT NULL DEFAULT 0,  -- its rows in celery_chord_parts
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

-- The entries of beat_schedule, and the process that sends each.
CREATE TABLE :"schema".celery_schedules (
    name text,
    task text,
    holder uuid NOT NULL,
    held_until timestamptz NOT NULL,
    last_run_at timestamptz NOT NULL DEFAULT now(),  -- at first, when the entry appeared
    ran_in_worker boolean NOT NULL DEFAULT false,  -- a worker has sent the last run, and not celery beat
    next_run uuid NOT NULL DEFAULT gen_random_uuid(),  -- in the uniqueness key of that run's job
    PRIMARY KEY (name, task)
) WITH (fillfactor = 50);

-- The queues that are bound to each exchange, as any program has declared them.
CREATE TABLE :"schema".celery_bindings (
    exchange text,
    routing_key text,
    queue text,
    holder text,  -- of a temporary queue: the connection that renews the row; otherwise empty
    exchange_type text NOT NULL,  -- direct, topic or fanout
    expires_at timestamptz,  -- null: never. Without a holder, it is the time at which the queue was deleted.
    old_broker text NOT NULL DEFAULT '',  -- unused; see previous_release.sql
    PRIMARY KEY (exchange, routing_key, queue, holder)
);
CREATE INDEX celery_bindings_current ON :"schema".celery_bindings (exchange) WHERE holder <> '' OR expires_at IS NULL;

-- The broker that the settings of this schema's programs still name. A program that names another one is refused.
CREATE TABLE :"schema".celery_old_brokers (
    description text PRIMARY KEY,  -- its server, its database number or virtual host, and its key prefix
    seen_at timestamptz NOT NULL
);

-- Who receives remote control commands or events. Each receiver renews its row.
CREATE UNLOGGED TABLE :"schema".celery_subscriptions (
    address text PRIMARY KEY,
    exchange text,  -- null: a worker without remote control
    pattern text NOT NULL,  -- a regular expression for the routing key
    node text,  -- of a celery worker or a celery beat. The next two are those of a worker.
    queues text[],
    holders text[],
    expires_at timestamptz NOT NULL
);

-- The commands, replies and events that have not been received. The results of rpc:// are replies too.
CREATE UNLOGGED TABLE :"schema".celery_messages (
    address text,
    id bigint GENERATED ALWAYS AS IDENTITY,
    envelope text NOT NULL,
    expires_at timestamptz NOT NULL DEFAULT now() + interval '5 minutes',
    PRIMARY KEY (address, id)
);
CREATE INDEX celery_messages_expiry ON :"schema".celery_messages (expires_at);

-- Only a role that may end jobs may command workers. Grants cannot express that, because a sender writes its events and
-- results to the same tables.
CREATE FUNCTION :"schema".check_remote_control() RETURNS trigger
    LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    IF has_table_privilege(':"schema".open_jobs', 'DELETE') THEN
        RETURN NULL;
    ELSIF TG_TABLE_NAME = 'celery_messages' THEN
        IF NOT EXISTS (SELECT FROM :"schema".celery_subscriptions AS s WHERE s.address = NEW.address AND s.node IS NOT NULL) THEN
            RETURN NULL;
        END IF;
    END IF;
    RAISE insufficient_privilege USING MESSAGE = 'Celery''s remote control needs the grants of a worker';
END
$$;
CREATE TRIGGER check_command AFTER INSERT OR UPDATE ON :"schema".celery_messages FOR EACH ROW
    EXECUTE FUNCTION :"schema".check_remote_control();
CREATE TRIGGER check_revocation AFTER INSERT OR UPDATE ON :"schema".celery_values FOR EACH ROW
    WHEN (NEW.key ^@ 'revoked:') EXECUTE FUNCTION :"schema".check_remote_control();
CREATE TRIGGER check_subscription AFTER UPDATE OR DELETE ON :"schema".celery_subscriptions FOR EACH ROW
    WHEN (OLD.node IS NOT NULL) EXECUTE FUNCTION :"schema".check_remote_control();

-- The jobs that ended outside Celery's code: by a crash, a timeout, a cancellation or an expiry. A worker reports each
-- to Celery, which stores the task's state, calls its errbacks and fails its chord.
CREATE TABLE :"schema".celery_unreported (
    job_id uuid PRIMARY KEY,
    held_until timestamptz NOT NULL DEFAULT now()
);
CREATE INDEX celery_unreported_due ON :"schema".celery_unreported (held_until);

CREATE FUNCTION :"schema".celery_job_ended() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    -- A job whose end Celery has seen has a result.
    IF NEW.result IS NULL AND NEW.payload -> '__sealed__' IS NOT NULL THEN
        INSERT INTO :"schema".celery_unreported (job_id) VALUES (NEW.id) ON CONFLICT DO NOTHING;
    END IF;
    RETURN NULL;
END
$$;
CREATE TRIGGER celery_job_ended AFTER INSERT ON :"schema".ended_jobs FOR EACH ROW
    WHEN (NEW.execution_id IS NOT NULL AND NEW.state <> 'done') EXECUTE FUNCTION :"schema".celery_job_ended();
