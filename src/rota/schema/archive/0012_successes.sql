-- What makes claims and ends cheaper (ADR 0042), and the holder in the fence of ends that share no commit (ADR 0040).

-- A claim gives each row a second entry beside its first. In a full page that is a search for dead entries, and a split.
ALTER INDEX :"schema".open_jobs_pkey SET (fillfactor = 45);

-- Ends jobs that went well under their first lease and have nothing to say: no try, no result, no progress. These need
-- no join with what is given, so the primary key is walked once, in the order of the ids. It is a function for the
-- sake of its settings: by a bitmap, rows would be locked in the order of the heap, and meet a cancel in a deadlock.
-- Parameters: ids; holder (I3; null: whoever holds them); over_at: null for the database's clock.
-- Answers: refused: the ids that were not written; batches: those that the others belong to. Null stands for none.
CREATE FUNCTION :"schema".succeed(ids uuid[], holder text, over_at timestamptz, OUT refused uuid[], OUT batches uuid[])
    LANGUAGE plpgsql SET enable_bitmapscan = off SET enable_seqscan = off AS $$
DECLARE
    written uuid[];
BEGIN
    WITH ended AS (
        DELETE FROM :"schema".open_jobs AS j
        WHERE j.id = ANY (ids) AND j.lease_epoch = 1 AND j.state || '' = 'leased'
          AND j.leased_by = coalesce(holder, j.leased_by)
        RETURNING id, run_after, created_at, started_at, heartbeat_at, lease_epoch, priority, tries, max_tries, kind,
                  place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload,
                  progress, parent_id, batch_id
    ), kept AS (
        INSERT INTO :"schema".ended_jobs
            (id, run_after, created_at, started_at, heartbeat_at, lease_epoch, priority, tries, max_tries, kind,
             place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload,
             progress, parent_id, batch_id, finished_at, state)
        SELECT ended.*, coalesce(over_at, now()), 'done' FROM ended
        RETURNING id, batch_id
    )
    SELECT array_agg(id), array_agg(batch_id) FILTER (WHERE batch_id IS NOT NULL) INTO written, batches FROM kept;
    IF cardinality(written) IS DISTINCT FROM cardinality(ids) THEN
        refused := ARRAY(SELECT unnest(ids) EXCEPT SELECT unnest(written));
    END IF;
END $$;

DROP PROCEDURE :"schema".finish_each;

-- Writes the ends of jobs one by one, each in a commit of its own, in one call: for kinds whose ends share no commit.
-- Each end is on disk before the next begins. What was written before a failure stays. Call it outside a transaction.
-- Every statement and expression is set up anew after a commit, so the usual end meets one of each.
-- Parameters: those of finish.sql.
-- Answers: refused: the places, from 1, of those that were not written (a job may stand there under two epochs);
--   batches: those that the others belong to. Null stands for none.
CREATE PROCEDURE :"schema".finish_each(
    ids uuid[], epochs bigint[], outcomes text[], errors text[], results jsonb[], moved jsonb[], over_at timestamptz,
    hows text[], held_by text, INOUT refused integer[] DEFAULT NULL, INOUT batches uuid[] DEFAULT NULL
) LANGUAGE plpgsql AS $$
DECLARE
    usual boolean;
BEGIN
    FOR n IN 1 .. cardinality(ids) LOOP
        WITH ended AS (
            DELETE FROM :"schema".open_jobs AS j
            WHERE j.id = ids[n] AND j.lease_epoch = epochs[n] AND j.state || '' = 'leased'
              AND j.leased_by = coalesce(held_by, j.leased_by)
            RETURNING j.*
        )
        INSERT INTO :"schema".ended_jobs AS e
            (id, run_after, created_at, started_at, heartbeat_at, finished_at, lease_epoch, priority, tries, max_tries,
             kind, state, place, tenant, dedupe_key, dedupe_scope, leased_by, last_error, execution_id, trace, payload,
             progress, result, parent_id, batch_id)
        SELECT id, run_after, created_at, started_at, heartbeat_at, coalesce(over_at, now()), lease_epoch,
               priority, tries, max_tries, kind, coalesce(outcomes[n], 'done'), place, tenant, dedupe_key, dedupe_scope,
               leased_by, coalesce(errors[n], last_error), execution_id, trace, payload,
               coalesce(moved[n], progress), results[n], parent_id, batch_id
        FROM ended
        RETURNING e.lease_epoch = 1 AND e.state = 'done' AND e.batch_id IS NULL INTO usual;
        IF usual IS NOT TRUE THEN
            IF FOUND THEN
                INSERT INTO :"schema".tries (job_id, epoch, started_at, progress_at, ended_at, holder, ended, error)
                SELECT e.id, e.lease_epoch, e.started_at, e.heartbeat_at, e.finished_at, e.leased_by,
                       coalesce(hows[n], e.state), errors[n]
                FROM :"schema".ended_jobs AS e
                WHERE e.id = ids[n] AND e.started_at IS NOT NULL AND (e.lease_epoch > 1 OR e.state <> 'done');
                SELECT array_remove(batches || e.batch_id, NULL) INTO batches
                FROM :"schema".ended_jobs AS e WHERE e.id = ids[n];
            ELSE
                refused := refused || n;
            END IF;
        END IF;
        COMMIT;
    END LOOP;
END $$;
