"""Assigns each test to a level. docs/HACKING.md explains what belongs where.

test   every feature once: `./dev test`. This is the default.
ci     what needs other programs or versions, and slow tests of rare cases: `.ci/run` adds these.
soak   full sizes, new seeds, the code of earlier releases and the benchmarks: `./dev soak`.

A file gets its level from `FILES`, so that a run need not import the files that it leaves out. The markers `ci` and
`soak` move a single test or case further down this list. `matrix` moves all cases of a test but the first to `soak`.
"""

from collections.abc import Iterator
from fnmatch import fnmatch
from pathlib import Path
from typing import Final

import pytest

from tests.postgres_servers import ALL_SERVERS

LEVELS: Final = ("test", "ci", "soak")
FILES: Final = {
    "soak": (
        "compat/behaviour/test_key_locks.py",
        "compat/test_handover.py",
        "compat/test_previous_release.py",
        "compat/test_workspace_releases.py",
        "deploy/test_docker_manual.py",
        "deploy/test_image.py",
        "faults/test_celery_crashes.py",
        "faults/test_fleet.py",
        "faults/test_late_claims.py",
        "faults/test_shared_import.py",
        "faults/test_slots_flat.py",
        "integration/console/hosting/test_api_guide.py",
        "integration/console/test_job_metadata.py",
        "integration/console/test_job_timeouts.py",
        "integration/demo/test_demo_runners.py",
        "integration/console/test_openapi.py",
        "integration/console/test_worker_concurrency.py",
        "integration/databases/test_manual.py",
        "integration/examples/test_chat_agent.py",
        "integration/examples/test_fastapi_shop.py",
        "integration/examples/test_remotion.py",
        "integration/examples/test_sentry_reports.py",
        "integration/examples/test_video_service.py",
        "integration/project/test_bench*",
        "integration/runners/containers/test_sweep.py",
        "integration/runners/test_gateway_openapi.py",
        "integration/runners/test_gateway_storm.py",
        "integration/runners/test_long_ops.py",
        "integration/runners/test_session_steps.py",
        "integration/runners/test_unreadable_media.py",
        "integration/runners/test_workspace_targets.py",
        "integration/slots/test_exec_folders.py",
        "integration/steps/test_langgraph.py",
        "integration/worker/test_rate_window.py",
        "integration/worker/test_traces.py",
        "wine/*",
    ),
    "ci": (
        "budgets/monitoring/*",
        "budgets/test_budgets.py",
        "compat/behaviour/test_busy_children.py",
        "compat/behaviour/test_django_commands.py",
        "compat/behaviour/test_django_pool.py",
        "compat/behaviour/test_django_signals.py",
        "compat/behaviour/test_listings.py",
        "compat/behaviour/test_passed_values.py",
        "compat/behaviour/test_process_pool.py",
        "compat/behaviour/test_processes.py",
        "compat/behaviour/test_releases.py",
        "compat/behaviour/test_sessions.py",
        "compat/behaviour/test_step_threads.py",
        "compat/behaviour/test_urlconf.py",
        "compat/behaviour/test_worker_limits.py",
        "compat/test_guide_examples.py",
        "compat/test_rolling_upgrade.py",
        "deploy/*",
        "faults/mixed_pool/*",
        "faults/test_connection_limits.py",
        "faults/test_connection_shortage.py",
        "faults/test_dead_workers.py",
        "faults/test_demand_on_a_standby.py",
        "faults/test_exec_faults.py",
        "faults/test_failover.py",
        "faults/test_gateway_replicas.py",
        "faults/test_killed_container.py",
        "faults/test_orphans_are_reaped.py",
        "faults/test_paused_gateway.py",
        "faults/test_process_exits.py",
        "faults/test_programs_of_handlers.py",
        "faults/test_runner_connections.py",
        "faults/test_signals.py",
        "faults/test_slot_matrix.py",
        "faults/test_steps_under_faults.py",
        "faults/test_stuck_threads.py",
        "faults/test_timeouts.py",
        "faults/test_twenty_thousand_on_bad_networks.py",
        "faults/test_twenty_thousand_with_bad_jobs.py",
        "faults/test_webhook_workers.py",
        "faults/versus_redis/*",
        "integration/celery_apps/test_celery_integrations.py",
        "integration/celery_apps/test_celery_prefork.py",
        "integration/celery_apps/test_celery_tasks.py",
        "integration/cli/test_cli.py",
        "integration/cli/test_cli_fleet.py",
        "integration/cli/test_cli_jobs.py",
        "integration/cli/test_cli_output.py",
        "integration/cli/test_cli_programs.py",
        "integration/cli/test_completion.py",
        "integration/cli/test_dev_compute.py",
        "integration/cli/test_dev_reload.py",
        "integration/cli/test_doctor_storage.py",
        "integration/cli/test_early_signals.py",
        "integration/cli/test_job_search.py",
        "integration/cli/test_jobs_add.py",
        "integration/cli/test_jobs_by_filter.py",
        "integration/cli/test_messages.py",
        "integration/cli/test_top.py",
        "integration/cli/test_top_keys.py",
        "integration/console/accounts/test_browser.py",
        "integration/console/accounts/test_commands.py",
        "integration/console/accounts/test_sso.py",
        "integration/console/hosting/test_mounting.py",
        "integration/console/hosting/test_server.py",
        "integration/console/test_every_route.py",
        "integration/console/test_framework.py",
        "integration/console/test_jobs_browser.py",
        "integration/console/test_messages_api.py",
        "integration/console/test_periodic.py",
        "integration/console/test_queues.py",
        "integration/console/test_replica.py",
        "integration/console/test_start_conditions.py",
        "integration/console/test_steps_api.py",
        "integration/console/test_steps_browser.py",
        "integration/console/test_substates.py",
        "integration/console/test_workspaces.py",
        "integration/contrib/test_django_app_setting.py",
        "integration/contrib/test_django_data_commands.py",
        "integration/contrib/test_django_databases.py",
        "integration/contrib/test_django_queries.py",
        "integration/contrib/test_django_sqlite.py",
        "integration/contrib/test_django_test_database.py",
        "integration/contrib/test_gevent.py",
        "integration/contrib/test_testing.py",
        "integration/databases/test_commands.py",
        "integration/demo/test_demo_console.py",
        "integration/demo/test_demo_pipeline.py",
        "integration/demo/test_demo_slots.py",
        "integration/demo/test_demo_tool_failures.py",
        "integration/demo/test_demo_workspace.py",
        "integration/examples/test_agent_glue.py",
        "integration/examples/test_examples.py",
        "integration/io/test_bare_system.py",
        "integration/io/test_blocked_loop.py",
        "integration/io/test_connection_strings.py",
        "integration/io/test_newer_schema.py",
        "integration/io/test_pooler.py",
        "integration/io/test_prepared_schemas.py",
        "integration/io/test_secrets.py",
        "integration/io/test_timeout_migration.py",
        "integration/io/test_upgrade_locks.py",
        "integration/io/test_upgrade_paths.py",
        "integration/monitor/test_plans.py",
        "integration/objects/test_cloud_stores.py",
        "integration/objects/test_encryption.py",
        "integration/objects/test_objects.py",
        "integration/objects/test_store_faults.py",
        "integration/project/test_database_copies.py",
        "integration/project/test_dependency_grants.py",
        "integration/project/test_dev_script.py",
        "integration/project/test_grants.py",
        "integration/project/test_guides.py",
        "integration/project/test_package.py",
        "integration/project/test_step_grants.py",
        "integration/queue/test_admission_costs.py",
        "integration/queue/test_app_anywhere.py",
        "integration/queue/test_changing_duplicates.py",
        "integration/queue/test_dead_entries.py",
        "integration/queue/test_infinite_timestamps.py",
        "integration/queue/test_key_races.py",
        "integration/queue/test_limited_claim_cost.py",
        "integration/queue/test_long_history.py",
        "integration/queue/test_paused_backlogs.py",
        "integration/queue/test_payload_property.py",
        "integration/runners/containers/*",
        "integration/runners/test_accepted_runtimes.py",
        "integration/runners/test_charged_once.py",
        "integration/runners/test_commands_on_runner_jobs.py",
        "integration/runners/test_compute_targets.py",
        "integration/runners/test_concurrent_ops.py",
        "integration/runners/test_container_ffmpeg.py",
        "integration/runners/test_encoder_threads.py",
        "integration/runners/test_exclusive_sessions.py",
        "integration/runners/test_gateway.py",
        "integration/runners/test_gateway_lost_sessions.py",
        "integration/runners/test_gateway_pooler.py",
        "integration/runners/test_inventory.py",
        "integration/runners/test_local_fallback.py",
        "integration/runners/test_local_workspaces.py",
        "integration/runners/test_media_bounds.py",
        "integration/runners/test_media_output.py",
        "integration/runners/test_media_quota.py",
        "integration/runners/test_media_session.py",
        "integration/runners/test_media_stores.py",
        "integration/runners/test_minimal_runner.py",
        "integration/runners/test_minimal_runner_workspaces.py",
        "integration/runners/test_output_rules.py",
        "integration/runners/test_refused_output.py",
        "integration/runners/test_refused_workspaces.py",
        "integration/runners/test_runner_command.py",
        "integration/runners/test_runner_drain.py",
        "integration/runners/test_runner_fabric.py",
        "integration/runners/test_runner_tools.py",
        "integration/runners/test_runner_why.py",
        "integration/runners/test_sandbox.py",
        "integration/runners/test_workspace_builds.py",
        "integration/runners/test_workspace_commands.py",
        "integration/runners/test_workspace_file_ops.py",
        "integration/runners/test_workspace_paths.py",
        "integration/runners/test_workspace_recovery.py",
        "integration/runners/test_workspace_runner.py",
        "integration/scaling/test_demand_cost.py",
        "integration/slots/test_balancers.py",
        "integration/slots/test_exec_guide_programs.py",
        "integration/slots/test_exec_jobs.py",
        "integration/slots/test_exec_steps.py",
        "integration/slots/test_urgent_jobs.py",
        "integration/steps/test_again.py",
        "integration/steps/test_compensation.py",
        "integration/steps/test_during_other_work.py",
        "integration/steps/test_idle_runs.py",
        "integration/steps/test_isolations.py",
        "integration/steps/test_progress_and_logs.py",
        "integration/steps/test_races.py",
        "integration/steps/test_rolled_back_steps.py",
        "integration/steps/test_stray_signals.py",
        "integration/steps/test_streams.py",
        "integration/steps/test_tries.py",
        "integration/tasks/test_static_types.py",
        "integration/webhooks/test_pacing.py",
        "integration/webhooks/test_scale_and_grants.py",
        "integration/webhooks/test_squid.py",
        "integration/worker/test_delayed_wake_ups.py",
        "integration/worker/test_draining_steps.py",
        "integration/worker/test_flow.py",
        "integration/worker/test_forked_children.py",
        "integration/worker/test_history.py",
        "integration/worker/test_input_failures.py",
        "integration/worker/test_job_connections.py",
        "integration/worker/test_key_places.py",
        "integration/worker/test_last_try_by_role.py",
        "integration/worker/test_limits.py",
        "integration/worker/test_opentelemetry.py",
        "integration/worker/test_payload_routes.py",
        "integration/worker/test_prefetch.py",
        "integration/worker/test_prefetch_setting.py",
        "integration/worker/test_prints.py",
        "integration/worker/test_program_logging.py",
        "integration/worker/test_raised_outcomes.py",
        "integration/worker/test_sentry.py",
        "integration/worker/test_span_conventions.py",
        "integration/worker/test_start_conditions.py",
        "integration/worker/test_timeout_combinations.py",
        "integration/worker/test_timeouts.py",
        "integration/worker/test_warnings.py",
        "integration/worker/test_worker.py",
        "integration/worker/test_worker_cut_off.py",
        "integration/workspaces/*",
        "property/test_replay_decisions.py",
        "property/test_runner_link.py",
        "property/test_workspace_tries.py",
        "runners/test_argv_more.py",
        "runners/test_argv_on_ffmpeg.py",
        "runners/test_argv_tables.py",
        "runners/test_demuxer_choice.py",
        "tidy/*",
    ),
}
"""Patterns for paths below `tests`. The first match counts."""
ON_EACH_SERVER_IN_CI: Final = (
    "budgets/*",
    "conformance/*",
    "integration/io/*",
    "integration/monitor/*",
    "integration/scaling/*",
)
"""The tests of `./dev test` that CI repeats on other PostgreSQL versions. `./dev soak` repeats the rest."""
QUICK: Final = (
    "unit/*",
    "protocol/*",
    "conformance/test_claim.py",
    "conformance/test_enqueue.py",
    "conformance/test_leases.py",
    "conformance/test_steps.py",
    "integration/project/test_smoke.py",
)
"""The files of `./dev test --quick`. The marker `slow` takes a test out."""


def level_of_file(file: str) -> str:
    """Returns the level of a test file, given its path below `tests`."""
    return next((level for level, patterns in FILES.items() if _matches(file, patterns)), "test")


def levels_of(items: list[pytest.Item], files: dict[Path, str]) -> Iterator[str]:
    """Yields the level of each test. `files` has the path below `tests` of each of their files."""
    of_file = {path: level_of_file(file) for path, file in files.items()}
    matrices = set()
    for item in items:
        levels = [of_file[item.path], *(mark.name for mark in item.iter_markers() if mark.name in LEVELS)]
        values = item.callspec.params.values() if hasattr(item, "callspec") else ()
        server = next((value for value in values if isinstance(value, str) and value in ALL_SERVERS), None)
        if server in ALL_SERVERS[1:]:
            left_to_soak = set(levels) == {"test"} and not _matches(files[item.path], ON_EACH_SERVER_IN_CI)
            levels.append("soak" if left_to_soak else "ci")
        if item.get_closest_marker("matrix"):
            if (item.function, server) in matrices:
                levels.append("soak")
            matrices.add((item.function, server))
        yield max(levels, key=LEVELS.index)


def is_quick(file: str) -> bool:
    return _matches(file, QUICK)


def sized(name: str, small: object, *, soak: object) -> pytest.MarkDecorator:
    """Passes a test a small value as its argument `name`, and adds a case for `./dev soak` with the full size."""
    return pytest.mark.parametrize(
        name, [pytest.param(small, id="small"), pytest.param(soak, id="full", marks=pytest.mark.soak)]
    )


def _matches(file: str, patterns: tuple[str, ...]) -> bool:
    return any(fnmatch(file, pattern) for pattern in patterns)
