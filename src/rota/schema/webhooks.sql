-- Webhook targets, their deliveries and the log of each try.
--
-- Deliveries have no foreign keys: those would make every transaction that emits an event lock the rows of its targets.
-- Retention deletes the rows whose target is gone.

CREATE TABLE :"schema".webhook_targets (
    id                 uuid        NOT NULL,
    created_at         timestamptz NOT NULL DEFAULT now(),
    disabled_at        timestamptz,  -- null while the target is on
    failing_since      timestamptz,
    failures           integer     NOT NULL DEFAULT 0,  -- failed tries in a row
    url                text        NOT NULL,
    tenant             text,  -- null: receives the events of all tenants
    event_types        text[]      NOT NULL,
    description        text        NOT NULL,
    owners             text[]      NOT NULL,
    disabled_reason    text,
    backoff_until      timestamptz,  -- when the next probe may start; null unless the target backs off
    backoffs           integer     NOT NULL DEFAULT 0,  -- the waits in a row
    probed_at          timestamptz,  -- the `started_at` of the probe in progress
    counted_at         timestamptz,  -- a try that started before this does not add to `failures`
    failed_delivery_id uuid,  -- the delivery of the first of `failures`
    recovered_at       timestamptz,  -- the last success that followed a failure
    rate_per_second    double precision,  -- null: no limit
    rate_opens_at      timestamptz,  -- when the rate allows the next claim
    header_names       text[]      NOT NULL DEFAULT '{}',
    CONSTRAINT webhook_targets_pkey PRIMARY KEY (id)
);
CREATE INDEX webhook_targets_tenant ON :"schema".webhook_targets (tenant, id);

-- A table of its own, so that a role can emit events or list targets without being able to read the secrets.
CREATE TABLE :"schema".webhook_secrets (
    target_id           uuid        NOT NULL REFERENCES :"schema".webhook_targets ON DELETE CASCADE,
    expires_at          timestamptz NOT NULL DEFAULT 'infinity',  -- finite once the secret has been rotated
    key                 bytea       NOT NULL
);
CREATE INDEX webhook_secrets_target ON :"schema".webhook_secrets (target_id);
ALTER TABLE :"schema".webhook_secrets REPLICA IDENTITY FULL;

CREATE TABLE :"schema".webhook_emitted_events (
    id                  uuid        NOT NULL,
    created_at          timestamptz NOT NULL,
    type                text        NOT NULL,
    tenant              text,
    alert_key           text,                  -- alerts with the same key share a rate limit
    body                text        NOT NULL,  -- text, because every try must send the same bytes
    CONSTRAINT webhook_emitted_events_pkey PRIMARY KEY (id)
);
CREATE INDEX webhook_emitted_events_alerts ON :"schema".webhook_emitted_events (alert_key, created_at) WHERE alert_key IS NOT NULL;
CREATE INDEX webhook_emitted_events_type ON :"schema".webhook_emitted_events (lower(type COLLATE "C"), id, tenant);

-- One row for each event and target. It outlives its job, and a replay retries that job or adds a new one.
CREATE TABLE :"schema".webhook_event_deliveries (
    id                  uuid        NOT NULL,
    target_id           uuid        NOT NULL,
    event_id            uuid        NOT NULL,
    job_id              uuid,
    changed_at          timestamptz NOT NULL DEFAULT now(),
    state               text        NOT NULL,
    CONSTRAINT webhook_event_deliveries_pkey PRIMARY KEY (id),
    CONSTRAINT webhook_event_deliveries_state CHECK (state = ANY ('{pending,delivered,failed,held}'))
) WITH (autovacuum_vacuum_scale_factor = 0.02, autovacuum_vacuum_threshold = 5000);
CREATE INDEX webhook_event_deliveries_target ON :"schema".webhook_event_deliveries (target_id, state, id);
CREATE INDEX webhook_event_deliveries_event ON :"schema".webhook_event_deliveries (event_id);
CREATE INDEX webhook_event_deliveries_held ON :"schema".webhook_event_deliveries (target_id) WHERE state = 'held';

-- `started_at` is the time of the claim. It identifies the try, so writing a row twice changes nothing.
CREATE TABLE :"schema".webhook_tries (
    delivery_id         uuid        NOT NULL,
    target_id           uuid        NOT NULL,
    started_at          timestamptz NOT NULL,
    duration_s          double precision,
    status              integer,
    error               text,
    response            text,
    CONSTRAINT webhook_tries_pkey PRIMARY KEY (delivery_id, started_at)
) WITH (autovacuum_vacuum_scale_factor = 0.02, autovacuum_vacuum_threshold = 5000);
CREATE INDEX webhook_tries_target ON :"schema".webhook_tries (target_id, started_at, delivery_id);

-- The values of a target's `header_names`, in the same order. They are as secret as webhook_secrets.
CREATE TABLE :"schema".webhook_headers (
    target_id uuid PRIMARY KEY REFERENCES :"schema".webhook_targets ON DELETE CASCADE,
    header_values text[] NOT NULL
);

-- Adds a target, and returns its id and secret. Without `secret`, one is generated.
-- SELECT * FROM rota.add_webhook_target('https://example.com/hooks', '{order.*}', 'acme')
CREATE FUNCTION :"schema".add_webhook_target(
    url text, event_types text[] DEFAULT '{*}', tenant text DEFAULT NULL, INOUT secret text DEFAULT NULL,
    description text DEFAULT '', owners text[] DEFAULT '{}', OUT id uuid
)
    LANGUAGE plpgsql VOLATILE AS $function$
#variable_conflict use_variable
DECLARE
    encoded text := regexp_replace(btrim(secret, E' \t\r\n'), '^whsec_', '');
    key     bytea := sha256(uuid_send(gen_random_uuid()) || uuid_send(gen_random_uuid()));
    problem text;
BEGIN
    url := btrim(url, E' \t\r\n');
    IF secret IS NOT NULL THEN
        key := CASE WHEN encoded ~ '^[A-Za-z0-9+/]+={0,2}$' AND length(encoded) % 4 = 0
                    THEN decode(encoded, 'base64') ELSE '' END;
    END IF;
    problem := CASE
        WHEN url IS NULL OR length(url) > 2000 OR url !~* '^https?://[^\s/?#@]+([/?#]\S*)?$'
            THEN 'url: use http:// or https://, no user name or password, and at most 2,000 characters'
        WHEN url ~ '[\x01-\x1f\x7f-\xa0]' THEN 'url: leave out spaces and control characters'
        WHEN url !~* format('^https?://(\[[0-9a-f:.]+\]|(%1$s\.)*%1$s\.?)(:[0-9]*)?([/?#]|$)', '[^\x01-,./:-@[-^`{-\x7f]+')
             OR url ~ '^[^/]*//[^/?#]*[a-zA-Z0-9_-]{64}'
             OR substring(url FROM '^[^/]*//[^/?#]*:([0-9]+)(?:[/?#]|$)')::numeric > 65535
            THEN 'url: its host or port is missing or malformed'
        WHEN coalesce(cardinality(event_types), 0) NOT BETWEEN 1 AND 100 OR array_ndims(event_types) > 1
             OR EXISTS (SELECT FROM unnest(event_types) AS pattern
                        WHERE pattern IS NULL OR length(pattern) > 200
                           OR pattern !~ '^([A-Za-z0-9_:/-]+\.)*([A-Za-z0-9_:/-]+|\*)$')
            THEN 'event_types: use 1 to 100 patterns such as order.paid, order.* or *'
        WHEN length(tenant) > 200 OR tenant ~ '^\s*$'
            THEN 'tenant: use 1 to 200 characters, or null for the events of all tenants'
        WHEN length(key) NOT BETWEEN 24 AND 64
            THEN 'secret: use whsec_ followed by 24 to 64 bytes in base64, or null to generate one'
        WHEN length(description) > 500
            THEN 'description: use at most 500 characters'
        WHEN cardinality(owners) > 20 OR array_ndims(owners) > 1
             OR EXISTS (SELECT FROM unnest(owners) AS owner WHERE coalesce(length(owner), 0) NOT BETWEEN 1 AND 200)
            THEN 'owners: use at most 20 names of 1 to 200 characters'
    END;
    IF problem IS NOT NULL THEN
        RAISE EXCEPTION USING ERRCODE = 'invalid_parameter_value', MESSAGE = 'rota: invalid ' || problem;
    END IF;
    id := :"schema".uuid_v7_head(clock_timestamp(), 0) || :"schema".uuid_v7_tail();
    INSERT INTO :"schema".webhook_targets (id, url, tenant, event_types, description, owners)
    VALUES (id, url, tenant, event_types, coalesce(description, ''), coalesce(owners, '{}'));
    INSERT INTO :"schema".webhook_secrets (target_id, key) VALUES (id, key);
    secret := 'whsec_' || replace(encode(key, 'base64'), E'\n', '');
END
$function$;

-- The targets that subscribe to an event of this type and tenant. The pattern * leaves out Rota's own alerts.
CREATE FUNCTION :"schema".webhook_subscribers(type text, tenant text) RETURNS uuid[]
    LANGUAGE plpgsql STABLE AS $function$
#variable_conflict use_variable
BEGIN
    type := lower(type COLLATE "C");
    RETURN ARRAY(
        SELECT t.id FROM :"schema".webhook_targets AS t
        WHERE (t.tenant IS NULL OR t.tenant = tenant)
          AND EXISTS (SELECT FROM unnest(t.event_types) AS pattern
                      WHERE CASE WHEN pattern = '*' THEN NOT starts_with(type, 'rota.')
                                 WHEN right(pattern, 1) = '*'
                                     THEN starts_with(type, lower(left(pattern, -1) COLLATE "C"))
                                 ELSE type = lower(pattern COLLATE "C") END));
END
$function$;

-- The payload of a delivery's job. The console shows it, so it holds neither the URL nor the secret.
CREATE FUNCTION :"schema".webhook_payload(delivery_id uuid, target_id uuid, type text) RETURNS jsonb
    LANGUAGE sql STABLE PARALLEL SAFE AS $function$
    SELECT jsonb_build_object('delivery', delivery_id, 'target', target_id, 'type', type)
$function$;

-- The delivery that a job's payload names, or null for a job that was enqueued by hand with another payload.
CREATE FUNCTION :"schema".webhook_delivery_of(payload jsonb) RETURNS uuid
    LANGUAGE sql IMMUTABLE PARALLEL SAFE AS $function$
    SELECT CASE WHEN payload ->> 'delivery' LIKE '________-____-____-____-____________'
                 AND translate(payload ->> 'delivery', '0123456789abcdef', '') = '----'
                THEN (payload ->> 'delivery')::uuid END
$function$;

-- Stores an event, with one delivery and one job for each of the given targets. A target that is off gets a held
-- delivery and no job, except for a test event, which has a single try. Without targets, nothing is stored.
CREATE FUNCTION :"schema".webhook_fan_out(
    type text, data jsonb, tenant text, targets uuid[], alert_key text DEFAULT NULL,
    OUT id uuid, OUT deliveries integer
)
    LANGUAGE plpgsql VOLATILE AS $function$
#variable_conflict use_variable
DECLARE
    clock       timestamptz := clock_timestamp();
    tail        text := :"schema".uuid_v7_tail();
    is_test     boolean := type = 'rota.webhook.test';
    target      record;
    delivery_id uuid;
    job_id      uuid;
BEGIN
    id := :"schema".uuid_v7_head(clock, 0) || tail;
    deliveries := 0;
    FOR target IN SELECT t.id, t.disabled_at FROM :"schema".webhook_targets AS t WHERE t.id = ANY (targets) LOOP
        deliveries := deliveries + 1;
        delivery_id := :"schema".uuid_v7_head(clock, deliveries) || tail;
        job_id := NULL;
        IF target.disabled_at IS NULL OR is_test THEN
            job_id := :"schema".add_plain_job('rota.webhook', :"schema".webhook_payload(delivery_id, target.id, type), 15,
                                              tenant, max_tries => CASE WHEN is_test THEN 1 END);
        END IF;
        INSERT INTO :"schema".webhook_event_deliveries (id, target_id, event_id, job_id, state)
        VALUES (delivery_id, target.id, id, job_id, CASE WHEN job_id IS NULL THEN 'held' ELSE 'pending' END);
    END LOOP;
    IF deliveries > 0 THEN
        INSERT INTO :"schema".webhook_emitted_events (id, created_at, type, tenant, alert_key, body)
        VALUES (id, clock, type, tenant, alert_key, format(
            '{"id": "%s", "type": %s, "timestamp": "%s", "tenant": %s, "data": %s}',
            id, to_json(type), to_char(clock AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS.US"Z"'),
            coalesce(to_json(tenant), 'null'), data));
    END IF;
END
$function$;

-- Emits an event in the caller's transaction, and returns its id and the number of deliveries.
-- SELECT rota.emit_event('order.paid', '{"order": 42}', 'acme')
CREATE FUNCTION :"schema".emit_event(
    type text, data jsonb DEFAULT '{}', tenant text DEFAULT NULL, OUT id uuid, OUT deliveries integer
)
    LANGUAGE plpgsql VOLATILE AS $function$
#variable_conflict use_variable
DECLARE
    problem text := CASE
        WHEN type IS NULL OR length(type) > 200 OR type !~ '^([A-Za-z0-9_:/-]+\.)*[A-Za-z0-9_:/-]+$'
            THEN 'event type: use up to 200 letters, digits and the characters _ - : / with dots between the parts'
        WHEN starts_with(lower(type), 'rota.')
            THEN 'event type: types that start with rota. are reserved for Rota''s alerts'
        WHEN length(tenant) > 200 OR tenant ~ '^\s*$'
            THEN 'tenant: use 1 to 200 characters, or null'
        WHEN :"schema".exceeds_bytes(data, 524288, false)
            THEN 'event data: use at most 512 KiB of JSON'
        ELSE 'event data: it ' || :"schema".json_problem(data)
    END;
BEGIN
    IF problem IS NOT NULL THEN
        RAISE EXCEPTION USING ERRCODE = 'invalid_parameter_value', MESSAGE = 'rota: invalid ' || problem;
    END IF;
    SELECT event.id, event.deliveries INTO id, deliveries
    FROM :"schema".webhook_fan_out(type, coalesce(data, '{}'), tenant, :"schema".webhook_subscribers(type, tenant))
         AS event;
END
$function$;

-- Emits one of Rota's own alerts: at most 20 a minute for each type, tenant and subject, of which the last says so.
-- The count takes no lock, because alerts are emitted while jobs are being completed; concurrent ones may exceed it.
CREATE FUNCTION :"schema".webhook_alert(type text, subject text, data jsonb, tenant text) RETURNS void
    LANGUAGE plpgsql VOLATILE AS $function$
#variable_conflict use_variable
DECLARE
    targets uuid[] := :"schema".webhook_subscribers(type, tenant);
    key     text;
    recent  integer;
BEGIN
    IF targets = '{}' THEN
        RETURN;
    END IF;
    key := hashtextextended(jsonb_build_array(type, tenant, subject)::text, 0);
    SELECT count(*) INTO recent FROM :"schema".webhook_emitted_events AS e
    WHERE e.alert_key = key AND e.created_at > now() - interval '1 minute';
    IF recent < 20 THEN
        PERFORM :"schema".webhook_fan_out(
            type, data || jsonb_build_object('rate_limited', recent = 19), tenant, targets, key);
    END IF;
END
$function$;

-- Counts the due webhook jobs that their targets' backoffs and rates let start within a minute, up to `room`.
CREATE FUNCTION :"schema".count_sendable(room bigint) RETURNS bigint LANGUAGE plpgsql STABLE AS $function$
DECLARE
    due     record;
    targets integer := 0;
    jobs    bigint := 0;
BEGIN
    FOR due IN SELECT * FROM :"schema".webhook_due_targets(NULL, 1000) LOOP
        targets := targets + 1;
        CONTINUE WHEN due.wait_s > 60;
        jobs := jobs + (
            SELECT count(*) FROM (
                SELECT FROM :"schema".open_jobs AS o
                WHERE o.kind = 'rota.webhook' AND o.state = 'queued' AND o.run_after <= now()
                  AND left(coalesce(o.payload ->> 'target', ''), 40) COLLATE "C" = due.target
                ORDER BY o.run_after, o.id
                LIMIT least(room - jobs, CASE WHEN due.backs_off THEN 1 ELSE ceil(due.rate_per_second)::bigint END)
            ) AS found);
        EXIT WHEN jobs >= room;
    END LOOP;
    -- The targets that were not read may have any number.
    RETURN CASE WHEN targets = 1000 THEN room ELSE jobs END;
END
$function$;

-- The targets that have a due job, in byte order. It steps from target to target, so the size of a backlog does not
-- matter. `target` comes from a job's payload, and is not always an id. `wait_s` is how long the target's backoff or
-- rate holds its jobs, and null if it has neither. A target that is off has neither, so that its jobs end.
CREATE FUNCTION :"schema".webhook_due_targets(after_target text, most integer)
RETURNS TABLE (target text, wait_s double precision, backs_off boolean, rate_per_second double precision)
LANGUAGE sql STABLE AS $function$
    WITH RECURSIVE due(target, number) AS (
        SELECT after_target COLLATE "C", 0
        UNION ALL
        SELECT next.target, due.number + 1
        FROM due CROSS JOIN LATERAL (
            SELECT left(coalesce(o.payload ->> 'target', ''), 40) COLLATE "C" AS target FROM :"schema".open_jobs AS o
            WHERE o.kind = 'rota.webhook' AND o.state = 'queued' AND o.run_after <= now()
              -- No text lies between a text and that text followed by U+0001.
              AND left(coalesce(o.payload ->> 'target', ''), 40) COLLATE "C" >= coalesce(due.target || chr(1), '')
            ORDER BY 1 LIMIT 1
        ) AS next
        WHERE due.number < most
    )
    SELECT due.target, date_part('epoch', greatest(t.backoff_until, t.rate_opens_at) - now()),
           t.backoff_until IS NOT NULL, t.rate_per_second
    FROM due LEFT JOIN LATERAL (
        SELECT t.* FROM :"schema".webhook_targets AS t
        WHERE t.disabled_at IS NULL
          AND t.id = CASE WHEN due.target LIKE '________-____-____-____-____________'
                           AND translate(due.target, '0123456789abcdef', '') = '----' THEN due.target::uuid END
        OFFSET 0
    ) AS t ON true
    WHERE due.number > 0 ORDER BY due.number
$function$;
