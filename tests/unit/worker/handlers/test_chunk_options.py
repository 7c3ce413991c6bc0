"""A chunk task refuses the options that have no meaning for jobs that share a call."""

from datetime import timedelta

import pytest

import rota
from rota.queue.crashes import is_strict
from rota.queue.limits import Chunking


def store(rows: list[int]) -> None: ...


def declared(*, via_blueprint=False, defaults=None, **options):
    app = rota.App(defaults=defaults)
    owner = rota.Blueprint() if via_blueprint else app
    owner.chunk_task(**options)(store)
    if via_blueprint:
        app.include(owner)
    return app._handlers["store"].kind


@pytest.mark.parametrize("via_blueprint", [False, True])
def test_the_worker_gets_the_size_and_the_wait(via_blueprint):
    assert declared(via_blueprint=via_blueprint).chunking == Chunking(100, 0.1)
    kind = declared(via_blueprint=via_blueprint, size=3, wait_s=timedelta(seconds=2), max_tries=1)
    assert (kind.chunking, kind.max_tries) == (Chunking(3, 2.0), 1)


def test_a_job_with_one_try_is_repeated_after_the_crash_of_another():
    assert not is_strict(declared(max_tries=1))


@pytest.mark.parametrize(
    ("option", "value"),
    [
        *(("size", value) for value in (0, 1001, 2.5, True, None, "8")),
        *(("wait_s", value) for value in (-1, 3601, float("nan"), None)),
        ("at_most_once", True),
        ("compensate", True),
        ("step_threads", 4),
    ],
)
def test_an_invalid_or_meaningless_option_is_refused(option, value):
    with pytest.raises(rota.SettingsError, match=f"'store' has {option}="):
        declared(**{option: value})


@pytest.mark.parametrize("via_blueprint", [False, True])
def test_defaults_for_steps_do_not_apply(via_blueprint):
    kind = declared(via_blueprint=via_blueprint, defaults={"compensate": True, "step_threads": 4, "max_tries": 7})
    assert (kind.compensate, kind.step_threads, kind.max_tries) == (False, None, 7)


@pytest.mark.parametrize("via_blueprint", [False, True])
def test_a_default_of_at_most_once_must_be_overridden(via_blueprint):
    with pytest.raises(rota.SettingsError, match="from the app's defaults"):
        declared(via_blueprint=via_blueprint, defaults={"at_most_once": True})
    assert not declared(via_blueprint=via_blueprint, defaults={"at_most_once": True}, at_most_once=False).at_most_once


def test_a_schedule_is_refused():
    app = rota.App()
    with pytest.raises(rota.SettingsError, match="cannot have a schedule"):
        app.every(60)(app.chunk_task(store))
