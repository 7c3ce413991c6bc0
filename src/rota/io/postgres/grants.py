"""The privileges that a database role needs for each way of using Rota, as `rota migrate grants` prints them.

Projects save that SQL in their own migrations, so every name here must exist in all later releases.
"""

import textwrap
from collections.abc import Iterable
from enum import StrEnum
from typing import Final

from rota.errors import SettingsError
from rota.io.postgres.database import fill_in

ROLE_BYTES_MAX: Final = 63
"""PostgreSQL truncates a longer name, which could then be that of another role."""


class Use(StrEnum):
    """What the programs of a role do."""

    ENQUEUER = "enqueuer"
    WORKER = "worker"
    READER = "reader"
    GATEWAY = "gateway"
    CONSOLE = "console"


_WRITE: Final = "SELECT, INSERT, UPDATE, DELETE ON"
_CALL: Final = "EXECUTE ON FUNCTION"
_SUMMARIES: Final = "rollup ended_counts ended_changes ended_series queued_counts error_counts error_totals job_errors"
_MONITORING: Final = "roll_up count_queued demand workers_needed has_dependency_changes machine_has_left"

_EVERY_USE: Final = {"SELECT ON": "migrations rollup_watermark sanitized_copy", _CALL: "complete_grants"}
_PRIVILEGES: Final = {
    Use.ENQUEUER: {
        "SELECT, INSERT, UPDATE ON": "open_jobs throttle_keys batches",
        "SELECT, INSERT ON": "forever_keys",
        "SELECT ON": "waiting webhook_targets",
        "INSERT ON": """pending_signals pending_messages pending_wakes dependencies priority_requests
            webhook_emitted_events webhook_event_deliveries""",
        _WRITE: """recorded_calls schedules celery_values celery_schedules celery_chords celery_chord_parts
            celery_messages celery_subscriptions celery_bindings celery_old_brokers""",
        _CALL: "job_exists can_await runs_after proof_exists awaits_own_commit",
    },
    Use.WORKER: {
        _WRITE: """open_jobs ended_jobs tries job_logs batches throttle_keys failure_handlers retention
            servers waiting passes pauses queue_pauses paused_jobs starts lease_generations limit_overrides key_holds
            steps step_generations pending_signals dependencies streams stream_items
            messages mailboxes pending_messages rejected_values standby_enqueues machine_failures failing_machines
            retention_periods webhook_targets webhook_secrets webhook_headers
            webhook_emitted_events webhook_event_deliveries webhook_tries""",
        "SELECT, UPDATE, DELETE ON": "celery_unreported",
        "SELECT ON": f"""jobs deleted_dependents removed_fields declared_kinds connected_runners session_callers
            {_SUMMARIES}""",
        "SELECT, INSERT ON": "cancelled_parents hiding_fields",
        "INSERT ON": "pending_successes pending_cancels pending_holds",
        _CALL: f"""apply_left_dependency_changes delete_leftovers delete_leftovers_of has_session_since
            compensating_since kept_result {_MONITORING}""",
    },
    Use.READER: {
        "SELECT ON": f"""jobs open_jobs ended_jobs tries job_logs forever_keys
            steps step_generations dependencies deleted_dependents messages rejected_values streams stream_items
            removed_fields machine_failures failing_machines
            servers declared_kinds passes schedules pauses queue_pauses starts limit_overrides key_holds
            runner_connections connected_runners session_callers
            runner_jobs runner_rejections runner_devices gateways disabled_organisations {_SUMMARIES}""",
        _CALL: f"kept_result {_MONITORING}",
    },
    Use.GATEWAY: {
        _WRITE: """open_jobs ended_jobs gateways runner_jobs runner_sessions runner_rejections usage_records
            runner_devices runner_nonces pairing_codes pool_credentials runner_audit disabled_organisations
            runner_connections machine_failures failing_machines retention_periods""",
        "SELECT ON": "jobs pauses queue_pauses retention runner_credits connected_runners session_callers steps",
        "INSERT ON": "pending_cancels",
        _CALL: "wake_session_callers has_timed_out",
    },
    Use.CONSOLE: {
        _WRITE: """console_accounts console_sessions console_links console_tokens auth_failures console_audit
            bulk_actions all_bulk_actions""",
        "SELECT ON": "console_account_details",
    },
}
_INCLUDES: Final = {Use.WORKER: [Use.ENQUEUER], Use.CONSOLE: list(Use)}

# These are not named, because a later release may drop one.
_OTHER_FUNCTIONS: Final = """-- The functions that run with their caller's privileges, in case PUBLIC may not call them
DO $$ DECLARE f regprocedure; BEGIN
    FOR f IN SELECT oid FROM pg_proc WHERE pronamespace = '{schema}'::regnamespace AND NOT prosecdef LOOP
        EXECUTE concat('GRANT EXECUTE ON ROUTINE ', f, ' TO ', E'{role}');
    END LOOP;
END $$;
"""


def script(role: str, uses: Iterable[Use], *, schema: str) -> str:
    """Returns the SQL that gives a role the privileges for these uses.

    Raises:
        SettingsError: No role can have this name.
    """
    if not role.isprintable() or not 0 < len(role.encode()) <= ROLE_BYTES_MAX:
        raise SettingsError(f"Invalid role {role[:80]!r}: use 1 to {ROLE_BYTES_MAX} bytes of printable text.")
    role, schema = '"' + role.replace('"', '""') + '"', fill_in(':"schema"', schema=schema)
    wanted = {each for use in uses for each in (use, *_INCLUDES.get(use, ()))}
    objects: dict[str, set[str]] = {}
    for privileges in (_EVERY_USE, *(_PRIVILEGES[use] for use in Use if use in wanted)):
        for privilege, names in privileges.items():
            objects.setdefault(privilege, set()).update(f"{schema}.{name}" for name in names.split())
    lines = [f"GRANT USAGE ON SCHEMA {schema} TO {role};"]
    for privilege, qualified in objects.items():
        grant = textwrap.fill(f"GRANT {privilege} {', '.join(sorted(qualified))}", 100, subsequent_indent="    ")
        lines.append(f"{grant} TO {role};")
    # As an escape, a dollar sign in the name cannot end the block.
    literal = role.replace("\\", "\\\\").replace("'", "''").replace("$", "\\044")
    return "\n".join([*lines, _OTHER_FUNCTIONS.format(schema=schema, role=literal)])
