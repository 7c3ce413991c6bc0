"""Each call that takes `**options` refuses a name that its list lacks."""

import msgspec
import pytest

import rota
from rota.steps.io.step_try import StepCall
from rota.testing import in_memory
from rota.worker.io.execution.ctx.step_options import StepOptions


@pytest.fixture
def app():
    return rota.App()


def work():
    pass


@pytest.mark.parametrize(
    ("option", "advice"),
    [
        ("priorty", "Did you mean priority?"),
        ("countdown", "Use delay_s."),
        ("database", "Its options: priority, "),
        ("trace", "Its options: priority, "),
    ],
)
async def test_an_enqueue_refuses_an_unknown_option(app, option, advice):
    refused = {option: None}
    message = f"An enqueue has no option '{option}'. {advice}"

    @app.job
    async def first(ctx):
        with pytest.raises(TypeError, match=message):
            ctx.enqueue("other", **refused)
        return "checked"

    with in_memory(app) as queue:
        for call in (app.new, app.sync.enqueue):
            with pytest.raises(TypeError, match=message):
                call("other", **refused)
        for target in ("other", app.new("other")):
            with pytest.raises(TypeError, match=message):
                await app.enqueue(target, **refused)
        job = await app.enqueue(first)
        await queue.drain()
        assert await app.result(job) == "checked"
        queue.assert_not_enqueued("other")


def test_only_a_call_that_sends_the_job_takes_a_connection(app):
    with pytest.raises(TypeError, match="has no option 'conn'"):
        app.new("other", conn=object())


def test_job_refuses_an_unknown_option_before_it_gets_the_function(app):
    with pytest.raises(TypeError, match=r"@app.job has no option 'max_trys'. Did you mean max_tries\?"):
        app.job(max_trys=3)


@pytest.mark.parametrize(
    ("declare", "error"),
    [
        (lambda app: app.job(role="mail"), TypeError),
        (lambda app: app.every(60, role="mail")(work), TypeError),
        (lambda app: app.task(work, role="mail"), rota.SettingsError),
        (lambda _: rota.App(defaults={"role": "mail"}), rota.SettingsError),
    ],
)
def test_a_task_has_a_queue_and_no_role(app, declare, error):
    with pytest.raises(error, match=r"has no option 'role'\. Use queue"):
        declare(app)


def test_the_options_of_a_step_are_the_fields_of_its_call():
    fields = {field.name for field in msgspec.structs.fields(StepCall) if not field.required}
    assert fields == StepOptions.__optional_keys__ | {"type"}


@pytest.mark.parametrize("method", ["step", "step_sync"])
@pytest.mark.parametrize("option", ["cents", "args"])
def test_an_unknown_option_of_a_step_may_be_meant_for_its_function(app, method, option):
    @app.job
    def pay(ctx):
        with pytest.raises(rota.StepError) as caught:
            getattr(ctx, method)("pay", work, **{option: 5})
        return str(caught.value)

    with in_memory(app) as queue:
        job = app.sync.enqueue(pay)
        queue.sync.drain()
        assert app.sync.result(job) == (
            f"Step 'pay' has no option '{option}': the options are max_tries, retry, timeout_s, conn, raises, "
            f"read_only and type. To pass it to the step's function, use functools.partial(function, {option}=…)."
        )
