"""Translates Celery's settings and task options to Rota's, and names those that Rota cannot honour."""

import re
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from math import ceil
from typing import Any, Final

from celery import bootsteps, signals
from celery.app.defaults import DEFAULTS
from celery.utils.time import rate

from rota.contrib.celery.address import Options
from rota.contrib.celery.broker import is_rota
from rota.contrib.celery.messages import UNKNOWN_ORDER, plain_name, queue_name
from rota.contrib.celery.old_broker import OWN_SCHEMA, OldBroker
from rota.contrib.celery_app import NEEDS_CELERYS_WORKER
from rota.errors import SettingsError
from rota.formats.hints import ROTA
from rota.queue.limits import Rate
from rota.queue.retry import Fixed
from rota.settings import Settings
from rota.settings.loading import chart_variables
lazy from rota.worker.io.execution.uninjected import uninjected_parameter

_OWN_ROLE: Final = re.compile(r"(?!all$)[a-z0-9_-]{1,50}")
"""The default queues that are also their task's role. `--role celery` selects the tasks of all others."""
DEFAULT_STRATEGY: Final = "celery.worker.strategy:default"
LOG_SETTINGS: Final = tuple(name for name in DEFAULTS if name.startswith(("worker_log_", "worker_task_log_")))
_OF_CELERYS_WORKER: Final = ("worker_", "broker_", "beat_", "event_", "control_", "task_send_sent_event")
"""Celery's own code applies all other settings."""
_HONOURED: Final = {
    *LOG_SETTINGS,
    "worker_hijack_root_logger",
    "worker_concurrency",
    "worker_max_tasks_per_child",
    "worker_max_memory_per_child",
    "worker_disable_rate_limits",
    "worker_deduplicate_successful_tasks",
    "worker_redirect_stdouts",
    "worker_direct",
    "broker_url",
    "broker_write_url",
    "broker_transport",
    "broker_transport_options",
    "broker_pool_limit",
    "broker_pool_acquire_timeout",
    "beat_schedule",
    "beat_scheduler",
    "beat_max_loop_interval",
    "beat_cron_starting_deadline",
    "control_exchange",
    "broker_read_url",
}
_OF_OTHER_BROKERS: Final = (
    "worker_detect_quorum_queues",
    "broker_",
    "control_queue_",
    "event_queue_",
    "worker_cancel_long_running_tasks_on_connection_loss",
    "worker_enable_prefetch_count_reduction",
    "worker_eta_task_limit",
)
_OF_ANY_BROKER: Final = (*_HONOURED, "broker_connection_retry", "broker_connection_max_retries")
OF_ROTAS_WORKER: Final = {
    **dict.fromkeys(("queue", "role", "roles"), "--queues"),
    **dict.fromkeys(("concurrency", "role_concurrency", "limit"), "--concurrency"),
    **dict.fromkeys(("max_jobs_per_child", "max_jobs_per_worker"), "--max-tasks-per-child"),
    **dict.fromkeys(("max_memory_per_child_mib", "max_memory_per_worker_mib"), "--max-memory-per-child"),
    **dict.fromkeys(("task_stall_s", "timeout_grace_s"), "--time-limit"),
    **dict.fromkeys(("fork", "start_s", "stop_grace_s", "lifespan_timeout_s")),
    "pool": "--pool",
    "prefetch": "--prefetch-multiplier",
}
"""Rota's settings that do not apply to the tasks of `celery worker`, and the nearest flag of that command."""
_NO_EFFECT: Final = "It has no effect on Rota. Remove it."
_OLD_OPTION: Final = "It has no effect on Rota. Remove it once you have moved the old broker's tasks."
_OF_KOMBU: Final = ("max_retries", "interval_start", "interval_step", "interval_max", "connect_retries_timeout")
"""The transport options that kombu itself applies when it connects."""
_STRATEGY: Final = "queue_order_strategy"
_QUEUE_ORDERS: Final[dict[str, Any]] = {"round_robin": None, "priority": list, "sorted": sorted}
_QUEUE_RULES: Final = (
    *("x-message-ttl", "x-max-length", "x-max-length-bytes", "x-dead-letter-exchange", "x-single-active-consumer"),
    *("message_ttl", "max_length", "max_length_bytes"),
)
"""The arguments and attributes of a queue that decide whether, where or beside which others a task runs."""
_NEVER_SENT: Final = {"task_unknown": None, "task_rejected": "celery worker", "beat_init": "celery beat"}


def check_tasks(celery: Any) -> None:
    """Raises `SettingsError` for a task that Celery would call with a `rota.Depends` marker."""
    for name, task in list(celery.tasks.items()):
        if (parameter := uninjected_parameter(task.run)) is not None:
            raise SettingsError(
                f"The Celery task {name!r} has rota.Depends on parameter {parameter!r}, which Celery does not "
                "provide. Declare it as a task of a rota.App, or create the value in the task."
            )


def check(celery: Any) -> None:
    """Raises `SettingsError` for a setting with which the app's tasks or results would not arrive."""
    if not is_rota(celery.connection_for_read()):
        raise SettingsError(
            "This Celery app does not use Rota as its broker. Set broker_url (in Django, CELERY_BROKER_URL) to "
            "rota://user@host/database, or to rota:// for the database of Rota's or Django's settings. "
            "A broker_url with a + in its scheme overrides broker_transport."
        )
    celery.connection_for_read().transport.check_settings()
    check_tasks(celery)
    if celery.conf.task_protocol != 2:
        raise SettingsError("Rota needs Celery's default task_protocol, 2. Remove that setting.")
    is_sqs = (celery.connection_for_read().hostname or "").startswith("sqs:")
    for queue in list(celery.amqp.queues.values()):
        given = [*(queue.queue_arguments or ()), *(name for name in _QUEUE_RULES if getattr(queue, name, None))]
        if rules := [name for name in given if name in _QUEUE_RULES]:
            raise SettingsError(
                f"Rota cannot apply {', '.join(rules)} of the queue {queue.name!r}. Remove that from task_queues. "
                f"A task can have expires=, a failed one is a dead letter, and {ROTA} limit caps the running ones."
            )
        if is_sqs and queue.name.endswith(".fifo"):
            raise SettingsError(
                f"Rota does not order the message groups of the queue {queue.name!r}. Port its tasks to Rota's "
                "order_key. If they need no order, set broker_url to a rota:// URL."
            )


def check_strategies(celery: Any, served: Collection[str]) -> None:
    """Raises `SettingsError` if `rota worker` would call a task that expects another call, such as one for a batch."""
    for task in list(celery.tasks.values()):
        if task.Strategy != DEFAULT_STRATEGY and queue_name(queue := default_queue(task)) in served:
            raise SettingsError(
                f"rota worker cannot run {task.name}, which has a Strategy of its own. Run celery worker for the queue "
                f"{queue!r}, and name only other queues with -Q."
            )


def check_queues(celery: Any, served: Collection[str], *, others: Collection[str] = ()) -> None:
    """Raises `SettingsError` if a worker would wait under the plain name of a queue, which gets none of its tasks.

    Args:
        served: Rota's names of the worker's queues.
        others: The queues of Rota's own tasks.
    """
    declared = {getattr(queue, "name", queue) for queue in celery.conf.task_queues or ()}
    declared.update(map(default_queue, list(celery.tasks.values())))
    for name in sorted(declared):
        plain = plain_name(name)
        if plain in served and queue_name(name) not in served and plain not in (*declared, *others):
            raise SettingsError(
                f"This worker would serve the queue {plain!r}, but the app sends tasks to {name!r}. Give that name, "
                f"or Rota's name for it, {queue_name(name)!r}. If both queues exist, list both in task_queues."
            )


def apply_flags(celery: Any, options: Mapping[str, Any]) -> None:
    """Applies the flags of `celery worker` that override a setting."""
    values = {
        "task_time_limit": options.get("time_limit"),
        "task_soft_time_limit": options.get("soft_time_limit"),
        "beat_scheduler": options.get("scheduler") if options.get("beat") else None,
    }
    for name, value in values.items():
        if value is not None:
            # With a namespace, Celery looks for the prefixed name first.
            celery.conf.update(dict.fromkeys(celery.conf._to_keys(name), value))


def is_changed(celery: Any, name: str) -> bool:
    """Returns whether a setting differs from Celery's default."""
    return bool((celery.conf.get(name) or None) != (DEFAULTS[name] or None))


def is_setup_step(step: Any) -> bool:
    """Returns whether a bootstep does all its work in its constructor, as that of django-structlog does."""
    return getattr(step, "create", None) is bootsteps.Step.create and not hasattr(step, "start")


def not_honoured(celery: Any, options: Options) -> Iterator[tuple[str, str]]:
    """Yields the name of each setting that has no effect or another one, and the reason. Its value may be secret."""
    for name in DEFAULTS:
        if name.startswith(_OF_CELERYS_WORKER) and name not in _HONOURED and is_changed(celery, name):
            yield name, _not_in_rotas_worker(name)
    for step in (step for steps in celery.steps.values() for step in steps if not is_setup_step(step)):
        yield "app.steps", f"rota worker does not start the bootstep {step!r}. Run celery worker to use it."
    for name, command in _NEVER_SENT.items():
        if any(uid != __package__ for (uid, _), _ in getattr(signals, name).receivers):
            advice = f"Run {command} to receive it." if command else "An unknown task stays queued."
            yield f"signals.{name}", f"rota worker does not send this signal. {advice}"
    yield from _of_broker(celery, options)
    yield from _of_tasks(list(celery.tasks.values()))


def ignored_by_celery_worker(celery: Any, options: Options, rotas: Settings) -> Iterator[tuple[str, str]]:
    """Like `not_honoured`, for `celery worker`. It includes Rota's own settings."""
    for name in DEFAULTS:
        if name == "broker_connection_timeout" and celery.conf.get(name) is None:
            continue  # Under gevent, Celery itself clears it.
        if _needs_another_broker(name) and is_changed(celery, name):
            yield name, _NO_EFFECT
    yield from _of_broker(celery, options)
    usual = Settings()
    for name, instead in OF_ROTAS_WORKER.items():
        is_from_chart = name in ("queue", "role", "concurrency", "stop_grace_s") and "_ROTA_CHART" in chart_variables()
        if getattr(rotas, name) != getattr(usual, name) and not is_from_chart:
            advice = f"Remove it, and use {instead}." if instead else "Remove it."
            yield name, f"celery worker ignores this setting of Rota. {advice}"


def _needs_another_broker(name: str) -> bool:
    return name.startswith(_OF_OTHER_BROKERS) and not name.startswith(_OF_ANY_BROKER)


def _not_in_rotas_worker(name: str) -> str:
    if _needs_another_broker(name):
        return _NO_EFFECT
    if name.startswith("beat_"):
        return "Only celery beat uses it. Remove it from the settings of rota worker."
    return NEEDS_CELERYS_WORKER


def queue_order(celery: Any) -> Callable[[Iterable[str]], list[str]] | None:
    """Returns the function that puts a worker's queues in their fixed order, or None if they take turns."""
    return _QUEUE_ORDERS.get(str(celery.conf.broker_transport_options.get(_STRATEGY)))


def _of_broker(celery: Any, options: Options) -> Iterator[tuple[str, str]]:
    conf, url = celery.conf, celery.connection_for_read().hostname or ""
    for name, value in sorted(conf.broker_transport_options.items()):
        is_known = name in (*Options.__struct_fields__, *_OF_KOMBU)
        if not (is_known or (name == _STRATEGY and str(value) in _QUEUE_ORDERS)):
            yield f"broker_transport_options[{name!r}]", _instead_of_option(name, options)
    if OldBroker.of(url, {}).database:
        yield "broker_url", f"Its database number or virtual host selects no schema. {OWN_SCHEMA}"
    for queue in celery.amqp.queues.values():
        if ignored := sorted((queue.queue_arguments or {}).keys() - {"x-max-priority", "x-queue-type"}):
            yield (
                f"task_queues[{queue.name!r}]",
                f"Rota ignores these queue arguments. Remove them: {', '.join(ignored)}.",
            )
    if url.startswith("sqs:"):
        reason = "Rota does not serve SQS's message groups in turns."
        yield "MessageGroupId", f"{reason} If your tasks do not need that, set broker_url to a rota:// URL."
    if options.priority_order is None and any(task.priority for task in celery.tasks.values()):
        yield "priority", UNKNOWN_ORDER


def _instead_of_option(name: str, options: Options) -> str:
    """Returns what to do about a transport option that has no effect. It asks for nothing that is already set."""
    if name == "priority_steps" and options.priority_order != "lowest_first":
        return f"{_OLD_OPTION} For Redis's order, set priority_order to lowest_first, in a rota:// URL or as an option."
    if name == _STRATEGY:
        return f"Rota ignores this value. Use one of: {', '.join(_QUEUE_ORDERS)}."
    return _OLD_OPTION


def _of_tasks(tasks: Sequence[Any]) -> Iterator[tuple[str, str]]:
    if limited := sorted(task.name for task in tasks if _rate(task)):
        reason = f"It applies to all workers together: {', '.join(limited)}."
        yield "rate_limit", f"{reason} For a limit on each worker, run celery worker."


def worker_settings(celery: Any) -> dict[str, Any]:
    """Returns the settings with which a Rota worker behaves like the app's prefork worker."""
    conf = celery.conf
    memory_kib, concurrency = int(conf.worker_max_memory_per_child or 0), str(conf.worker_concurrency)
    if conf.worker_pool in ("solo", "celery.concurrency.solo:TaskPool"):
        concurrency = "1"
    return {
        "pool": "process",
        # The tasks were written for forks, and rely on what `worker_init` has left in the parent.
        "fork": "always",
        # Celery waits for running tasks, and one without `acks_late` could not be requeued.
        "stop_grace_s": 3600.0,
        "concurrency": (int(concurrency) or None) if concurrency.isdigit() else None,
        "max_jobs_per_child": int(conf.worker_max_tasks_per_child or 0) or None,
        "max_memory_per_child_mib": ceil(memory_kib / 1024) or None,
    }


def default_queue(task: Any) -> str:
    """Returns the queue to which Celery routes a task, unless the caller names one."""
    queue = task.app.conf.task_default_queue
    with suppress(Exception):  # A router may need the arguments. Each message names its own queue.
        own = {"queue": task.queue} if getattr(task, "queue", None) else {}
        queue = task.app.amqp.router.route(own, task.name)["queue"].name
    return str(queue or "")


def kind_options(task: Any) -> dict[str, Any]:
    """Returns the options of a task's kind. Celery decides on retries, so Rota's own tries are only for crashes."""
    role = queue_name(default_queue(task))
    options = {
        "isolation": "process",
        "at_most_once": not task.acks_late,
        "timeout_s": hard_limit(task),
        "rate": _rate(task),
        "queue": role if _OWN_ROLE.fullmatch(role) else "celery",
        **dict.fromkeys(("max_tries", "retry", "retry_on", "fail_on", "lease_s")),
    }
    if not task.acks_late:
        return options
    final: list[type[BaseException]] = [Exception] if acks_on_timeout(task) else []
    if retries_crash(task):
        final += [SystemExit, KeyboardInterrupt]  # Celery counts them as a lost process.
    return options | {"retry": Fixed(1), "fail_on": tuple(final) or None}


def retries_crash(task: Any) -> bool:
    """Returns whether Celery retries a task that has lost its process. Rota's own tries would multiply the runs."""
    return bool(getattr(task, "retry_on_worker_lost", False))


def acks_on_timeout(task: Any) -> bool:
    """Returns whether a task with `acks_late` stays failed after its hard time limit."""
    return bool(getattr(task, "acks_on_timeout", task.acks_on_failure_or_timeout))


def hard_limit(task: Any, of_call: float | None = None) -> float | None:
    """Returns the hard time limit in seconds: the call's, or else the task's, or else the app's."""
    return float(of_call or task.time_limit or task.app.conf.task_time_limit or 0) or None


def soft_limit(task: Any, of_call: float | None) -> float | None:
    """Like `hard_limit`, for the soft time limit."""
    return float(of_call or task.soft_time_limit or task.app.conf.task_soft_time_limit or 0) or None


def _rate(task: Any) -> Rate | None:
    """Returns a rate limit with the shortest possible window, because Celery spaces the starts evenly."""
    per_second = 0 if task.app.conf.worker_disable_rate_limits else rate(task.rate_limit)
    return Rate(ceil(per_second), per_s=ceil(per_second) / per_second) if per_second else None
