"""Which concurrency the settings give a worker, and which tasks share it."""

import pytest

import rota
from rota.cli.worker import worker_commands
from rota.queue.declarations.kind_settings import LIMIT, KindSettings
from rota.queue.limits import Limits
from rota.settings import Settings, load
from rota.worker.claiming.budget import (
    NO_BUDGET,
    Budget,
    budget_of,
    check_roles,
    concurrency_of,
    default_limit,
    threads_max,
)
from rota.worker.handlers.handler import Handler

FILE = "concurrency = 8\n[role_concurrency]\nmail = 5\nvideo = 2\n"


@pytest.mark.parametrize(
    ("environ", "flag", "expected"),
    [
        ({}, None, 8),
        ({"ROTA_ROLE": "video"}, None, 2),
        ({"ROTA_ROLE": "video,mail"}, None, 7),
        ({"ROTA_ROLE": "video,default"}, None, 10),
        ({"ROTA_ROLE": "video", "ROTA_CONCURRENCY": "3"}, None, 3),
        ({"ROTA_ROLE": "video", "ROTA_CONCURRENCY": "3"}, 4, 4),
    ],
)
def test_the_flag_overrides_the_variable_and_both_override_the_file(tmp_path, environ, flag, expected):
    (tmp_path / "rota.toml").write_text(FILE)
    settings = load(flags={"concurrency": flag}, environ=environ, folder=tmp_path)
    assert concurrency_of(settings.role, settings) == expected
    (command,) = worker_commands("shop:app", count=1, settings=settings)
    assert f"--concurrency={expected}" in command.argv


def test_a_misspelled_role_is_refused():
    app = rota.App(settings=Settings(role_concurrency={"vidoe": 2}))
    app.job("encode", queue="video")(lambda: None)
    with pytest.raises(rota.SettingsError, match=r"'vidoe'.*Its queues: all, default, video"):
        app._taken()


def test_the_error_for_an_unknown_queue_lists_the_known_ones():
    check_roles(Settings(role_concurrency={"all": 1, "default": 1, "mail": 1}), ["mail"])
    with pytest.raises(rota.SettingsError) as raised:
        check_roles(Settings(role_concurrency={"mail": 1, "mial": 1}), ["mail"])
    assert str(raised.value) == (
        "[role_concurrency] names 'mial', a queue that no task of this program has. Its queues: all, default, mail."
    )


@pytest.mark.parametrize(
    ("roles", "expected"), [(["default"], None), (["mail", "mail"], 5), (["mail", "default", "other"], 25)]
)
def test_queues_without_a_concurrency_share_the_default_beside_those_that_have_one(roles, expected):
    assert concurrency_of(roles, Settings(role_concurrency={"mail": 5})) == expected


def handlers_of(**options):
    def handler(name, *, is_async=False, in_child=False, **settings):
        return Handler(KindSettings(name, **settings), print, print, is_async, str, in_child)

    return {name: handler(name, **own) for name, own in options.items()}


HANDLERS = handlers_of(
    thread={},
    coroutine={"is_async": True},
    child={"is_async": True, "in_child": True},
    raised={"limit": LIMIT + 1},
    off={"limit": 0, "in_child": True},
)


@pytest.mark.parametrize(
    ("concurrency", "children", "expected"),
    [
        (None, None, Budget(20, frozenset({"thread", "child"}), reserve=5)),
        (None, 4, Budget(4, frozenset({"child"}))),
        (7, 4, Budget(7, frozenset({"thread", "coroutine", "child", "raised"}))),
    ],
)
def test_only_a_concurrency_that_is_set_covers_all_tasks_and_only_the_default_has_a_reserve(
    concurrency, children, expected
):
    assert budget_of(HANDLERS, concurrency, children=children) == expected


def test_a_worker_of_coroutines_has_no_budget():
    assert budget_of(handlers_of(a={"is_async": True}), None) == NO_BUDGET


@pytest.mark.parametrize(
    ("options", "budget", "expected"),
    [
        ({"a": {}, "b": {"limit": 3}}, NO_BUDGET, 13),
        (
            {"a": {"is_async": True}, "b": {"exec": ("ffmpeg",)}, "c": {"is_async": True, "in_child": True}},
            NO_BUDGET,
            10,
        ),
        ({"a": {"limits": Limits(fleet=2)}, "b": {"limits": Limits(fleet=50)}}, NO_BUDGET, 12),
        ({"a": {"cpu_bound": True}, "b": {"cpu_bound": True}, "c": {}}, NO_BUDGET, 14),
        ({"a": {}, "b": {}, "c": {"limit": 50}}, Budget(6, frozenset("ab"), reserve=2), 58),
        ({"a": {"limit": 3}, "c": {"limit": 50}}, Budget(6, frozenset("a"), reserve=2), 53),
    ],
)
def test_the_most_threads_follow_from_the_tightest_limits(options, budget, expected):
    handlers = handlers_of(**options)
    assert threads_max(handlers, {name: one.kind for name, one in handlers.items()}, budget, cpus=4) == expected


@pytest.mark.parametrize(
    ("settings", "cpus", "expected"),
    [
        ({}, 32, LIMIT),
        ({"pool": "process"}, 32, 32),
        ({"pool": "process"}, 2, LIMIT),
        ({"pool": "process", "concurrency": 16}, 32, 16),
        ({"pool": "process", "role_concurrency": {"all": 12}}, 32, 12),
        ({"pool": "process", "limit": 3}, 32, 3),
    ],
)
def test_one_task_can_fill_a_process_pool_unless_the_limit_is_set(settings, cpus, expected):
    assert default_limit(Settings(**settings), lambda: cpus) == expected
