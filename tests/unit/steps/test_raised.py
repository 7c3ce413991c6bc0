"""The exceptions that a step names in `raises` are stored like results."""

import gc
import json
import subprocess
from dataclasses import dataclass
from decimal import Decimal

import pydantic
import pytest

import rota
from rota.steps.raised import encode_raised, restore_raised
from rota.testing import in_memory
from tests.unit.steps.io.test_decisions import app, finish, replay_steps

__all__ = ["app", "replay_steps"]  # fixtures


class Declined(Exception):
    def __init__(self, *, code):
        super().__init__(f"declined with {code}")
        self.code = code


class Stolen(Declined):
    def __new__(cls, *, code):
        return super().__new__(cls)


class Offline(Declined, ConnectionError):
    pass


@dataclass(frozen=True, slots=True)
class Short(Exception):
    missing: Decimal
    note: str | None


def fail(error, calls):
    calls.append(error)
    raise error


@pytest.mark.parametrize(
    "error",
    [
        Declined(code=5),
        Stolen(code=[4, 3]),
        Offline(code=None),
        Short(missing=Decimal("1.50"), note=None),
        KeyError("a"),
        FileNotFoundError(2, "No such file", "a.txt"),
        json.JSONDecodeError("bad", "{", 1),
        subprocess.CalledProcessError(2, ("ls",), b"\xff"),
        rota.NoSlot("busy", after_s=5),
        UnicodeDecodeError("utf-8", b"\xff", 0, 1, "invalid"),
    ],
    ids=lambda error: type(error).__name__,
)
async def test_every_run_gets_an_equal_exception(app, error, replay_steps, caplog):
    calls, seen = [], []

    @app.job
    async def flow(ctx):
        try:
            await ctx.step("pay", fail, error, calls, raises=(Exception, rota.NoSlot))
        except Exception as got:
            seen.append((type(got), got.args, str(got), repr(got), vars(got)))
        await ctx.sleep("pause", 10)

    with in_memory(app, replay_steps=replay_steps) as queue:
        await finish(app, queue, await app.enqueue(flow))
    assert len(calls) == 1 and "step" not in caplog.text
    assert seen[0] == seen[-1] == (type(error), error.args, str(error), repr(error), vars(error))


@pytest.mark.parametrize(("error", "raises"), [(KeyError(), Declined), (rota.Retry(), Exception)])
async def test_other_exceptions_are_retried(app, error, raises):
    calls = []

    @app.job
    def flow(ctx):
        with pytest.raises(rota.StepFailed):
            ctx.step_sync("pay", fail, error, calls, raises=raises, max_tries=2)

    with in_memory(app) as queue:
        await finish(app, queue, await app.enqueue(flow))
    assert len(calls) == 2


async def test_a_validation_error_is_restored_and_a_changed_attribute_is_dropped(app, replay_steps):
    def validate():
        pydantic.TypeAdapter(list[pydantic.PositiveInt]).validate_python([-1, "x"])

    @app.job
    def flow(ctx):
        with pytest.raises(pydantic.ValidationError) as restored:
            ctx.step_sync("validate", validate, raises=ValueError)
        assert restored.value.errors(include_url=False) == original.value.errors(include_url=False)
        with pytest.raises(Declined) as declined:
            ctx.step_sync("pay", fail, Declined(code=[b"x"]), [], raises=Declined)
        assert not hasattr(declined.value, "code")

    with pytest.raises(pydantic.ValidationError) as original:
        validate()
    with in_memory(app, replay_steps=replay_steps) as queue:
        await finish(app, queue, await app.enqueue(flow))


async def test_code_without_raises_gets_a_failed_step(app):
    calls, seen = [], []

    @app.job
    def flow(ctx):
        try:
            ctx.step_sync("pay", fail, Declined(code=1), calls, raises=() if calls else Declined)
        except Exception as error:
            seen.append(type(error))
        ctx.sleep_sync("pause", 10)

    with in_memory(app) as queue:
        await finish(app, queue, await app.enqueue(flow))
    assert (seen, len(calls)) == ([Declined, rota.StepFailed], 1)


@pytest.mark.parametrize("raises", [[KeyError], KeyError(), BaseException, rota.Snooze, rota.StepError])
async def test_an_invalid_option_is_refused(app, raises):
    @app.task
    async def flow():
        await rota.current().step("pay", int, raises=raises)

    with pytest.raises(rota.StepError, match="raises"):
        await flow()


def test_a_subclass_that_is_not_imported_keeps_its_name_and_its_bases():
    text, _ = encode_raised("pay", type("Lazy", (Stolen,), {"__module__": "absent"})(code=1), (Declined,))
    gc.collect()
    error = restore_raised("pay", text, (Declined,))
    assert (repr(error), isinstance(error, Stolen)) == ("Lazy('declined with 1')", True)


def test_classes_may_move_to_another_module():
    text, _ = encode_raised("pay", Stolen(code=1), (Declined,))
    assert type(restore_raised("pay", text.replace(__name__, "old"), (Declined,))) is Stolen


def test_what_json_cannot_hold_is_reported():
    assert encode_raised("pay", Declined(code=object()), (Declined,))[1].endswith("restore them: code.")
    with pytest.raises(rota.StepError, match="cannot be restored"):
        encode_raised("pay", ExceptionGroup("all", [KeyError()]), (Exception,))
    with pytest.raises(rota.StepError, match="bytes of JSON"):
        encode_raised("pay", KeyError("x" * 2**20), (Exception,))
