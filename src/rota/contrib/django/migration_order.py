"""Creates the tables of a new database before a data migration that may enqueue a job.

That migration cannot depend on Rota's: where it is already applied, Django would find the history inconsistent. The
migrations that Rota's own depend on, through `run_before`, still come first.
"""

import sys
import traceback
from collections.abc import Sequence
from typing import Any

from django.db import connections, router, transaction
lazy from django.db.migrations.executor import MigrationExecutor

from rota.contrib.django import tables

Plan = Sequence[tuple[Any, bool]]


def on_pre_migrate(using: str, plan: Plan = (), **_signal: Any) -> None:
    """Creates the tables at once, or lets the data migrations wait for Rota's if that must wait for others."""
    if not _needs_tables(using, plan):
        return
    *earlier, first = _up_to_rota(plan)
    graph = _graph_in_use()
    required = set(graph.forwards_plan(_key(first))) if graph else set()
    if required.isdisjoint(map(_key, earlier)):
        _create_tables(using)
        return
    for migration in earlier:
        # Django's own migrations enqueue nothing, so they keep their place.
        if _has_code(migration) and _key(migration) not in required and not migration.__module__.startswith("django."):
            # Django has checked the history by now, and takes the order from the graph after this signal.
            graph.add_dependency(migration, _key(migration), _key(first))


def on_post_migrate(using: str, plan: Plan = (), **_signal: Any) -> None:
    """Creates the tables that `on_pre_migrate` has left to Rota's migration, if `--fake` has skipped that."""
    if _needs_tables(using, plan):
        _create_tables(using)


def _needs_tables(using: str, plan: Plan) -> bool:
    return (
        any(map(_has_code, _up_to_rota(plan)))
        and tables.holds_jobs(connections[using])
        and router.allow_migrate(using, "rota")
        and not tables.existing(connections[using])
    )


def _up_to_rota(plan: Plan) -> list[Any]:
    """Returns the migrations to apply, up to and including the first of Rota. It is empty if the plan has none."""
    forwards = [migration for migration, backwards in plan or () if not backwards]
    labels = [migration.app_label for migration in forwards]
    return forwards[: labels.index("rota") + 1] if "rota" in labels else []


def _has_code(migration: Any) -> bool:
    return any(not operation.reduces_to_sql for operation in migration.operations)


def _key(migration: Any) -> tuple[str, str]:
    return migration.app_label, migration.name


def _graph_in_use() -> Any:
    """Returns the graph of the running `migrate`, which the signal does not pass. Another sender may have none."""
    for frame, _ in traceback.walk_stack(sys._getframe()):
        if isinstance(executor := frame.f_locals.get("executor"), MigrationExecutor):
            return executor.loader.graph
    return None


def _create_tables(using: str) -> None:
    with transaction.atomic(using=using):
        tables.apply_migration(connections[using], 1)
