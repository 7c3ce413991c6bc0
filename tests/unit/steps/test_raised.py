"""The exceptions that a step names in `raises` are stored like results."""

import gc
import importlib
import json
import subprocess
import sys
from dataclasses import dataclass
from decimal import Decimal
from typing import Annotated

import httpx
import pydantic
import pytest
from pydantic_core import PydanticCustomError

import rota
from rota.steps.raised import checked_raises, encode_raised, is_outcome, restore_raised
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


@pytest.mark.parametrize("raises", [[KeyError], KeyError(), BaseException, rota.Retry, rota.StepError])
async def test_an_invalid_option_is_refused(app, raises):
    @app.task
    async def flow():
        await rota.current().step("pay", int, raises=raises)

    with pytest.raises(rota.StepError, match="raises"):
        await flow()


def test_a_subclass_that_is_not_imported_fails_the_step():
    text, _ = encode_raised("pay", type("Lazy", (Stolen,), {"__module__": "absent"})(code=1), (Declined,))
    gc.collect()
    with pytest.raises(
        rota.StepError, match=r"^Step 'pay' has raised absent\.Lazy, which this process has not imported"
    ):
        restore_raised("pay", text, (Declined,))


def test_classes_may_move_to_another_module():
    text, _ = encode_raised("pay", Stolen(code=1), (Declined,))
    assert type(restore_raised("pay", text.replace(__name__, "old"), (Declined,))) is Stolen


def test_what_json_cannot_hold_is_reported():
    assert encode_raised("pay", Declined(code=object()), (Declined,))[1].endswith("restore them: code.")
    with pytest.raises(rota.StepError, match=r"^The ExceptionGroup of step 'pay' cannot be restored .* your own\.$"):
        encode_raised("pay", ExceptionGroup("all", [KeyError()]), (Exception,))
    with pytest.raises(rota.StepError, match=r"^The KeyError of step 'pay' .*bytes of JSON"):
        encode_raised("pay", KeyError("x" * 2**20), (Exception,))


def test_the_option_is_a_class_or_a_tuple_of_them():
    assert (checked_raises("pay", KeyError), checked_raises("pay", (OSError,))) == ((KeyError,), (OSError,))
    with pytest.raises(rota.StepError, match=r"^Step 'pay' cannot have Fail in raises, because it controls the job"):
        checked_raises("pay", (KeyError, rota.Fail))


@pytest.mark.parametrize(
    ("error", "raises", "postpones", "expected"),
    [
        (KeyError(), LookupError, False, True),
        (KeyError(), OSError, False, False),
        (rota.Fail(), Exception, False, False),
        (rota.NoSlot("busy", after_s=5), Exception, True, False),
        (rota.NoSlot("busy", after_s=5), rota.NoSlot, True, True),
        (rota.NoSlot("busy", after_s=5), rota.NotNow, True, True),
        (rota.NoSlot("busy", after_s=5), rota.ExecError, True, False),
    ],
)
def test_a_postponement_is_stored_only_if_a_postponement_is_named(error, raises, postpones, expected):
    assert is_outcome(error, (raises,), postpones=postpones) is expected


def restored(error, raises=(Exception,)):
    return restore_raised("pay", encode_raised("pay", error, raises)[0], raises)


def test_the_stored_form_has_the_classes_the_values_and_the_standard_types():
    error = KeyError(Decimal("1.5"), "a", object)
    error.keys, error.lock, error.raw = (1,), object(), [b"x"]
    text, warning = encode_raised("pay", error, (LookupError,))
    assert json.loads(text) == {
        "classes": [["builtins", "KeyError"], ["builtins", "LookupError"], ["builtins", "Exception"]],
        "args": ["1.5", "a", "<class 'object'>"],
        "attributes": {"keys": [1]},
        "types": {"0": "Decimal", "keys": "tuple"},
        "dropped": ["lock", "raw"],
    }
    assert warning == "These attributes of KeyError are dropped, because JSON cannot restore them: lock, raw."
    again = restore_raised("pay", text, (LookupError,))
    assert again.args == (Decimal("1.5"), "a", "<class 'object'>")
    assert vars(again) == {"keys": (1,), "_dropped_by_step": {"lock": "pay", "raw": "pay"}}


def test_a_response_and_its_request_are_stored_without_a_warning():
    request = httpx.Request("GET", "https://pay.example")
    error = httpx.HTTPStatusError("declined", request=request, response=httpx.Response(402, request=request))
    error.code = 5
    assert encode_raised("pay", error, (Exception,))[1] is None
    again = restored(error)
    assert (again.response.status_code, again.request, again.code) == (402, again.response.request, 5)


class Priced(Exception):
    prices: list[Decimal]


def test_an_annotation_restores_an_attribute_as_long_as_the_value_fits():
    error = Priced()
    error.prices = [Decimal("1.5")]
    assert restored(error).prices == [Decimal("1.5")]
    error.prices = "unknown"
    assert restored(error).prices == "unknown"


def test_a_class_of_the_main_script_has_one_name_in_all_processes():
    in_child = type("Odd", (Exception,), {"__module__": "__rota_child__"})
    assert json.loads(encode_raised("pay", in_child(), (in_child,))[0])["classes"][0] == ["__main__", "Odd"]


def test_a_subclass_behind_a_lazy_import_is_restored(tmp_path, monkeypatch):
    (tmp_path / "lazy_bank.py").write_text(f"from {__name__} import Declined\nclass Stolen(Declined): ...\n")
    monkeypatch.syspath_prepend(tmp_path)
    text = encode_raised("pay", Stolen(code=1), (Declined,))[0].replace(
        f'"{__name__}","Stolen"', '"lazy_bank","Stolen"'
    )
    (tmp_path / "lazy_shop.py").write_text("lazy from lazy_bank import Stolen\n")
    importlib.import_module("lazy_shop")
    assert "lazy_bank" not in sys.modules
    error = restore_raised("pay", text, (Declined,))
    assert (type(error), error.code) == (sys.modules["lazy_bank"].Stolen, 1)


def test_an_exception_that_raises_does_not_cover_is_not_restored():
    text, _ = encode_raised("pay", Stolen(code=1), (Declined,))
    assert restore_raised("pay", text, (OSError,)) is None


@pytest.mark.parametrize("hides_input", [False, True])
def test_a_validation_error_hides_its_input_if_it_did(hides_input):
    with pytest.raises(pydantic.ValidationError) as raised:
        pydantic.TypeAdapter(int, config={"hide_input_in_errors": hides_input}).validate_python("hunter2")
    again = restored(raised.value)
    assert (again.title, "hunter2" not in str(again)) == (raised.value.title, hides_input)


def test_a_validation_error_keeps_a_custom_type_and_message():
    def check(value):
        raise PydanticCustomError("stolen", "The card {last} is stolen", {"last": 42})

    with pytest.raises(pydantic.ValidationError) as raised:
        pydantic.TypeAdapter(Annotated[int, pydantic.AfterValidator(check)]).validate_python(1)
    again = restored(raised.value)
    assert again.errors() == raised.value.errors()
