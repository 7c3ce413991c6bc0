-- Keeps a job from workers of 0.2.0 and 0.3.0 once its workspace's journal has an entry that they cannot read.
-- oldest program: 23

-- The oldest program that supports a feature of job_needs or line_needs.
CREATE OR REPLACE FUNCTION :"schema".program_for(feature text) RETURNS integer LANGUAGE sql IMMUTABLE AS $$
    SELECT CASE WHEN feature IS NULL THEN 0 WHEN feature = 'its workspace' THEN 68 ELSE 50 END
$$;

-- Leaves a job out of a claim whose worker is too old for it. A claim states its program in the setting rota.program,
-- and the trigger skips the programs that support everything. Release 0.3.0 lacks only what the column needs can name.
CREATE OR REPLACE FUNCTION :"schema".check_claim()
    RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER SET search_path TO 'pg_catalog', 'pg_temp' SET enable_seqscan TO
        'off' SET jit TO 'off' SET plan_cache_mode TO 'force_generic_plan'
AS $$
DECLARE
    program integer := nullif(current_setting('rota.program', true), '');
BEGIN
    IF program IS NULL THEN
        -- Releases up to 0.3.0 do not state it, and claim before they register. Their statements tell them apart.
        program := set_config('rota.program', CASE WHEN current_query() LIKE ANY ('{%j.key_stage%,%job.is_probe%}')
                                                   THEN '0050' ELSE '0026' END, true);
    END IF;
    IF program >= greatest(50, :"schema".program_for(OLD.needs))
       OR OLD.state <> 'queued' OR NEW.state <> 'leased' OR OLD.place <> 'worker' THEN
        RETURN NEW;
    ELSIF :"schema".program_for(:"schema".line_needs(OLD)) > program THEN
        RETURN NULL;
    ELSIF :"schema".program_for(:"schema".job_needs(OLD)) <= program THEN
        RETURN CASE WHEN NOT :"schema".is_queue_paused(OLD.kind, OLD.queue, now()) THEN NEW END;
    END IF;
    -- Newer workers get a second to claim it before it is set aside.
    IF OLD.run_after < now() - interval '1 second' THEN
        INSERT INTO :"schema".refused_claims VALUES (OLD.id, OLD.kind, program) ON CONFLICT DO NOTHING;
    END IF;
    RETURN NULL;
END
$$;
CREATE OR REPLACE TRIGGER check_claim BEFORE UPDATE OF lease_epoch ON :"schema".open_jobs FOR EACH ROW
    WHEN (coalesce(current_setting('rota.program', true), '') COLLATE "C"
          < CASE WHEN OLD.needs IS NULL THEN '0050' ELSE '0068' END)
    EXECUTE FUNCTION :"schema".check_claim();
