-- The routines of earlier releases that no subject file defines. An upgrade drops them after it has installed the current
-- ones. A schema may also hold the user's routines, and nothing marks Rota's, so each is listed with its exact signature.
-- A new function with the name of a dropped one gets its grants and its owner.

DROP TRIGGER IF EXISTS complete_follow_up ON :"schema".batches;
DROP TRIGGER IF EXISTS complete_scheduled_run ON :"schema".schedules;

DROP FUNCTION IF EXISTS :"schema".admit_in_order(text[], timestamptz);
DROP FUNCTION IF EXISTS :"schema".admit_jobs(timestamptz);
DROP FUNCTION IF EXISTS :"schema".admit_within_limits(text[], timestamptz);
DROP FUNCTION IF EXISTS :"schema".claim_turns(
    text, integer, double precision, integer, integer, integer, integer, boolean, text, integer, double precision, text,
    timestamptz);
DROP FUNCTION IF EXISTS :"schema".complete_follow_up();
DROP FUNCTION IF EXISTS :"schema".complete_scheduled_run();
DROP FUNCTION IF EXISTS :"schema".defer_success(uuid, bigint, text, jsonb, :"schema".new_job[], jsonb[]);
DROP FUNCTION IF EXISTS :"schema".duplicate_takes_over(uuid, boolean);
DROP FUNCTION IF EXISTS :"schema".enqueue(
    text, jsonb, integer, text, text, text, timestamptz, double precision, integer, text, text, text, uuid, uuid,
    double precision, timestamptz);
DROP FUNCTION IF EXISTS :"schema".enqueue_many(
    text[], jsonb[], integer[], text[], text[], text[], timestamptz[], double precision[], integer[], text[], text[], text[],
    uuid[], uuid[], double precision[], timestamptz);
DROP FUNCTION IF EXISTS :"schema".job_needs(:"schema".open_jobs);
DROP FUNCTION IF EXISTS :"schema".jobs_set_aside(text);
DROP FUNCTION IF EXISTS :"schema".line_needs(:"schema".open_jobs);
DROP FUNCTION IF EXISTS :"schema".live_programs(text, text);
DROP FUNCTION IF EXISTS :"schema".may_start(:"schema".open_jobs, timestamptz, text[], text[]);
DROP FUNCTION IF EXISTS :"schema".peek_step(uuid, text);
DROP FUNCTION IF EXISTS :"schema".priority_levels(text, bigint, integer[], integer, integer, boolean, text);
DROP FUNCTION IF EXISTS :"schema".program_for(text);
DROP FUNCTION IF EXISTS :"schema".put_back();
DROP FUNCTION IF EXISTS :"schema".set_aside();
DROP FUNCTION IF EXISTS :"schema".set_child_conditions(:"schema".steps, jsonb, timestamptz);
DROP FUNCTION IF EXISTS :"schema".share_job(uuid, text);
DROP FUNCTION IF EXISTS :"schema".store_signal(uuid, text, text, timestamptz);
DROP FUNCTION IF EXISTS :"schema".try_send(uuid, text, text, text, timestamptz);
DROP FUNCTION IF EXISTS :"schema".try_signal(uuid, text, text, timestamptz);
DROP FUNCTION IF EXISTS :"schema".write_spawn(
    uuid, bigint, text, integer, text, jsonb, integer, text, text, text, timestamptz, double precision, integer, text,
    double precision, double precision, uuid[], text, timestamptz);

-- An upgrade from 0.1.0 by a release up to 0.7.0 may have left these two.
DROP FUNCTION IF EXISTS :"schema".previous_enqueue(
    text, jsonb, integer, text, text, text, timestamptz, double precision, integer, text, text, text, uuid, uuid,
    double precision, timestamptz);
DROP FUNCTION IF EXISTS :"schema".previous_enqueue_many(
    text[], jsonb[], integer[], text[], text[], text[], timestamptz[], double precision[], integer[], text[], text[], text[],
    uuid[], uuid[], double precision[], timestamptz);
