"""Each setting of Celery and each transport option is obeyed, has no effect on results, or is refused."""

import pytest
from celery import Celery
from celery.app.defaults import DEFAULTS
from kombu import Queue
from kombu.transport import redis

from rota.contrib.celery import settings
from rota.contrib.celery.address import Options
from rota.contrib.celery.deployments import SEPARATORS
from rota.errors import SettingsError
from rota.settings import Settings

URL = "rota://db/shop"
OF_OTHER_BACKENDS = (
    "arangodb_", "azureblockblob_", "cache_", "cassandra_", "cosmosdbsql_", "couchbase_", "database_",
    "elasticsearch_", "gcs_", "mongodb_", "redis_", "s3_",
)  # fmt: skip
OBEYED = [
    "accept_content", "enable_utc", "imports", "include", "timezone", "control_exchange",
    "beat_cron_starting_deadline", "beat_max_loop_interval", "beat_schedule", "beat_scheduler",
    "broker_pool_acquire_timeout", "broker_pool_limit", "broker_read_url", "broker_transport",
    "broker_transport_options", "broker_url", "broker_write_url", "result_accept_content", "result_backend",
    "result_backend_always_retry", "result_backend_base_sleep_between_retries_ms", "result_backend_max_retries",
    "result_backend_max_sleep_between_retries_ms", "result_backend_transport_options", "result_cache_max",
    "result_chord_expires", "result_chord_join_timeout", "result_chord_retry_interval", "result_compression",
    "result_exchange", "result_exchange_type", "result_expires", "result_extended", "result_failure_expires",
    "result_persistent", "result_serializer", "security_cert_store", "security_certificate", "security_digest",
    "security_key", "security_key_password", "task_acks_late", "task_acks_on_failure",
    "task_acks_on_failure_or_timeout", "task_acks_on_timeout", "task_allow_error_cb_on_chord_header",
    "task_always_eager", "task_annotations", "task_compression", "task_create_missing_queue_exchange_type",
    "task_create_missing_queue_type", "task_create_missing_queues", "task_default_delivery_mode",
    "task_default_exchange", "task_default_exchange_type", "task_default_priority", "task_default_queue",
    "task_default_queue_type", "task_default_rate_limit", "task_default_routing_key", "task_eager_propagates",
    "task_ignore_result", "task_inherit_parent_priority", "task_publish_retry", "task_publish_retry_policy",
    "task_queue_max_priority", "task_queues", "task_reject_on_worker_lost", "task_remote_tracebacks",
    "task_repr_maxlevels", "task_retry_on_worker_lost", "task_routes", "task_serializer", "task_soft_time_limit",
    "task_store_eager_result", "task_store_errors_even_if_ignored", "task_time_limit", "task_track_started",
    "worker_concurrency", "worker_deduplicate_successful_tasks", "worker_direct", "worker_disable_rate_limits",
    "worker_hijack_root_logger", "worker_log_color", "worker_log_datefmt", "worker_log_format",
    "worker_max_memory_per_child", "worker_max_tasks_per_child", "worker_redirect_stdouts", "worker_task_log_datefmt",
    "worker_task_log_format",
]  # fmt: skip
OBEYED_BY_CELERYS_PROGRAMS = [
    "beat_enable_remote_control", "beat_remote_control_max_tick_age", "beat_schedule_filename", "beat_sync_every",
    "broker_connection_max_retries", "broker_connection_retry", "broker_connection_retry_on_startup",
    "event_exchange", "event_serializer", "task_send_sent_event", "worker_agent", "worker_autoscaler",
    "worker_consumer", "worker_disable_prefetch", "worker_enable_remote_control",
    "worker_enable_soft_shutdown_on_idle", "worker_lost_wait", "worker_pool", "worker_pool_putlocks",
    "worker_pool_restarts", "worker_pool_start_method", "worker_prefetch_multiplier", "worker_proc_alive_timeout",
    "worker_redirect_stdouts_level", "worker_send_task_events", "worker_soft_shutdown_timeout", "worker_state_db",
    "worker_timer", "worker_timer_precision",
]  # fmt: skip
"""They configure parts that `rota worker` does not have, and it logs that."""
WITHOUT_EFFECT = [
    "broker_channel_error_retry", "broker_connection_timeout", "broker_failover_strategy", "broker_heartbeat",
    "broker_heartbeat_checkrate", "broker_host", "broker_login_method", "broker_native_delayed_delivery_queue_type",
    "broker_password", "broker_port", "broker_user", "control_queue_durable", "control_queue_exclusive",
    "control_queue_expires", "control_queue_ttl", "event_queue_durable", "event_queue_exclusive",
    "event_queue_expires", "event_queue_prefix", "event_queue_ttl",
    "worker_cancel_long_running_tasks_on_connection_loss", "worker_detect_quorum_queues",
    "worker_enable_prefetch_count_reduction", "worker_eta_task_limit",
]  # fmt: skip
REFUSED = {"broker_use_ssl": True, "broker_vhost": "staging", "task_protocol": 1}

OBEYED_OPTIONS = {
    "app": None,
    "transactional": False,
    "priority_order": "lowest_first",
    "report_as": None,
    "queue_order_strategy": "priority",
    **dict.fromkeys(("max_retries", "interval_start", "interval_step", "interval_max", "connect_retries_timeout"), 1),
}
OPTIONS_WITHOUT_EFFECT = [
    "ack_emulation", "body_encoding", "client_name", "confirm_publish", "deadletter_queue", "fanout_patterns",
    "fanout_prefix", "health_check_interval", "max_connections", "polling_interval", "priority_steps",
    "retry_on_timeout", "sep", "socket_connect_timeout", "socket_keepalive", "socket_keepalive_options",
    "socket_timeout", "unacked_index_key", "unacked_key", "unacked_mutex_expire", "unacked_mutex_key",
    "unacked_restore_interval", "unacked_restore_limit", "unacked_restore_throttle", "visibility_timeout",
]  # fmt: skip
REFUSED_OPTIONS = ["global_keyprefix", "queue_name_prefix", "predefined_queues"]


def celery_with(**conf):
    return Celery(set_as_current=False, fixups=[], changes={"broker_url": URL} | conf)


def warnings_of(celery):
    """Returns the names that `rota worker` and `celery worker` log, after both have accepted the settings."""
    settings.check(celery)
    found = settings.not_honoured(celery, Options()), settings.ignored_by_celery_worker(celery, Options(), Settings())
    return [{name for name, _ in one} for one in found]


def test_every_setting_and_option_is_listed_once():
    listed = [*OBEYED, *OBEYED_BY_CELERYS_PROGRAMS, *WITHOUT_EFFECT, *REFUSED]
    assert sorted(listed) == sorted(name for name in DEFAULTS if not name.startswith(OF_OTHER_BACKENDS))
    options = {*Options.__struct_fields__, *redis.Channel.from_transport_options, *SEPARATORS}
    assert options <= {*OBEYED_OPTIONS, *OPTIONS_WITHOUT_EFFECT, *REFUSED_OPTIONS}


def test_the_workers_log_exactly_the_settings_that_they_do_not_apply(monkeypatch):
    monkeypatch.setattr(settings, "is_changed", lambda _, name: name not in REFUSED)
    assert warnings_of(celery_with()) == [{*OBEYED_BY_CELERYS_PROGRAMS, *WITHOUT_EFFECT}, set(WITHOUT_EFFECT)]


def test_the_workers_log_exactly_the_options_without_effect():
    celery = celery_with(broker_transport_options=OBEYED_OPTIONS | dict.fromkeys(OPTIONS_WITHOUT_EFFECT, 1))
    assert warnings_of(celery) == [{f"broker_transport_options[{name!r}]" for name in OPTIONS_WITHOUT_EFFECT}] * 2


@pytest.mark.parametrize("name", REFUSED)
def test_a_setting_is_refused(name):
    with pytest.raises(SettingsError, match=name):
        settings.check(celery_with(**{name: REFUSED[name]}))


@pytest.mark.parametrize("name", REFUSED_OPTIONS)
def test_an_option_that_separates_deployments_needs_a_schema(name):
    with pytest.raises(SettingsError, match=name):
        celery_with(broker_transport_options={name: "eu"}).connection().connect()
    settings.check(celery_with(broker_url=f"{URL}?schema=eu", broker_transport_options={name: "eu"}))


@pytest.mark.parametrize("url", [f"{URL}?sslmode=require", f"{URL}?sslmode=verify-full", "rota:///shop?host=/run"])
def test_broker_use_ssl_is_accepted_if_the_connection_is_as_private(url):
    assert warnings_of(celery_with(broker_url=url, broker_use_ssl=True)) == [{"broker_use_ssl"}] * 2


@pytest.mark.parametrize(
    "options",
    [{"message_ttl": 5}, {"max_length": 5}]
    + [
        {"queue_arguments": {f"x-{name}": 1}}
        for name in ("message-ttl", "dead-letter-exchange", "single-active-consumer")
    ],
)
def test_a_queue_whose_rules_decide_what_runs_is_refused(options):
    with pytest.raises(SettingsError, match="of the queue 'mail'"):
        settings.check(celery_with(task_queues=[Queue("mail", **options)]))


def test_a_fifo_queue_of_sqs_is_refused():
    conf = {"broker_transport": "rota.contrib.celery:Transport", "task_default_queue": "orders.fifo"}
    with pytest.raises(SettingsError, match="order_key"):
        settings.check(celery_with(broker_url="sqs://", **conf))
    assert warnings_of(celery_with(**conf)) == [set(), set()]


def test_rota_worker_refuses_only_the_queue_of_a_task_with_its_own_strategy():
    celery = celery_with(task_routes={"batch": {"queue": "bulk"}})

    @celery.task(name="batch", Strategy="shop:batches", shared=False)
    def batch(requests):
        pass

    settings.check_strategies(celery, ["celery"])
    with pytest.raises(SettingsError, match="cannot run batch"):
        settings.check_strategies(celery, ["celery", "bulk"])


def test_the_solo_pool_runs_one_task_at_a_time():
    assert settings.worker_settings(celery_with(worker_pool="solo", worker_concurrency=4))["concurrency"] == 1
