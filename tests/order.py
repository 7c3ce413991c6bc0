"""Orders the test files so that the slow ones start first.

Each file runs in one process, so a slow file that starts last would leave the other processes idle.
"""

from typing import Final

LONG: Final = (
    "simulation/test_histories.py",
    "faults/test_worker_faults.py",
    "faults/test_fleet.py",
    "deploy/test_image.py",
    "integration/examples/test_chat_agent.py",
    "integration/project/test_guides.py",
    "integration/examples/test_video_service.py",
    "integration/celery_apps/test_celery_workers.py",
    "faults/test_gateway_replicas.py",
    "integration/project/test_bench.py",
    "integration/console/test_openapi.py",
    "faults/test_process_exits.py",
    "faults/test_slot_matrix.py",
    "faults/test_watchdog.py",
    "integration/demo/test_demo_media.py",
    "integration/worker/test_isolation.py",
    "integration/demo/test_demo.py",
    "integration/demo/test_demo_runners.py",
    "integration/demo/test_demo_pipeline.py",
    "integration/workspaces/test_build_image.py",
    "integration/demo/test_demo_workspace.py",
    "conformance/test_side_by_side.py",
    "faults/test_slots_flat.py",
    "compat/test_guide_examples.py",
    "compat/test_rolling_upgrade.py",
    "deploy/test_chart_processes.py",
    "deploy/test_chart_cluster.py",
    "integration/project/test_bench_fleet.py",
    "faults/test_steps_under_faults.py",
    "faults/test_connection_shortage.py",
    "faults/test_twenty_thousand.py",
    "faults/test_twenty_thousand_with_bad_jobs.py",
    "faults/test_twenty_thousand_on_bad_networks.py",
    "runners/test_argv_on_ffmpeg.py",
    "integration/worker/test_worker.py",
    "integration/cli/test_cli_programs.py",
    "integration/runners/test_workspace_recovery.py",
    "integration/runners/test_session_steps.py",
    "integration/workspaces/test_canvas_template.py",
    "integration/runners/test_end_to_end.py",
    "integration/slots/test_cli_exec.py",
    "integration/objects/test_store_faults.py",
    "integration/demo/test_demo_photos.py",
    "integration/runners/test_long_ops.py",
    "integration/runners/test_container_ffmpeg.py",
    "integration/runners/test_local_sessions.py",
    "integration/runners/test_local_workspaces.py",
    "integration/console/test_several_databases.py",
    "integration/console/hosting/test_mounting.py",
    "integration/console/hosting/test_server.py",
    "integration/demo/test_demo_console.py",
    "integration/contrib/test_django_test_database.py",
    "integration/contrib/test_django.py",
    "integration/contrib/test_django_tasks.py",
)
"""The slowest files, slowest first. Omitting one only costs time."""
FOLDERS: Final = (
    "faults",
    "deploy",
    "integration",
    "compat",
    "budgets",
    "conformance",
    "runners",
    "simulation",
    "property",
    "unit",
    "protocol",
    "tidy",
)
"""The order of all other files, from slow folders to fast ones."""


def rank(file: str) -> tuple[int, int]:
    """Returns the sort key of a test file.

    Args:
        file: Its path below `tests`, such as `unit/test_ids.py`.
    """
    folder = file.partition("/")[0]
    return (
        LONG.index(file) if file in LONG else len(LONG),
        FOLDERS.index(folder) if folder in FOLDERS else len(FOLDERS),
    )
