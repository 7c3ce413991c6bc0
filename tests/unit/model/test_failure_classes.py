"""The failure class of each session error, and what it does to the calling job."""

import pytest

import rota
import rota.testing
from rota import State
from rota.model import failure_classes


def op(code, message="It failed.", *, retryable=False):
    return rota.OpFailed(message, code=code, retryable=retryable)


def program(exit_code, stderr="in.mp4: Invalid data found when processing input"):
    return rota.ProgramFailed("It failed.", exit_code=exit_code, stderr_tail=stderr)


CASES = [
    (op("invalid_path"), "input"),
    (program(1), "input"),
    (rota.GatewayRefused("No.", code="credential_not_allowed"), "input"),
    (rota.ComputeNotAllowed("No.", code="no_active_plan"), "input"),
    (op("timeout"), "runner"),
    (op("render_failed", retryable=True), "runner"),
    (op("invalid_path", "'a.mp4': too many open files."), "runner"),
    (program(137), "runner"),
    (program(1, "out.mp4: No space left on device"), "runner"),
    (rota.OpTimeout("Late."), "runner"),
    (rota.VerificationFailed("Wrong."), "runner"),
    (rota.GatewayRefused("No.", code="unauthorized"), "platform"),
    (rota.GatewayRefused("No.", code="insufficient_credits"), None),
    (rota.SessionLost("Lost."), None),
    (rota.OpCancelled("Cancelled."), None),
]


@pytest.mark.parametrize(("error", "expected"), CASES, ids=repr)
async def test_only_an_input_failure_ends_the_job_on_its_first_try(error, expected):
    app = rota.App()

    @app.job(max_tries=3)
    async def cut(ctx, payload):
        raise error

    with rota.testing.in_memory(app) as queue:
        ran = await queue.run_one(cut)
    assert error.failure_class == expected
    assert ran.state is (State.FAILED if expected == "input" else State.QUEUED)
    assert ran.reason.startswith(type(error).__name__)


def caused(error, cause):
    error.__cause__ = cause or error
    return error


def during(error, handled):
    error.__context__ = handled
    return error


@pytest.mark.parametrize(
    ("error", "state"),
    [
        (ExceptionGroup("", [program(1), ExceptionGroup("", [op("invalid_path")])]), State.FAILED),
        (caused(ValueError("Cannot cut."), program(1)), State.FAILED),
        (caused(ValueError("Cannot cut."), ExceptionGroup("", [program(1)])), State.FAILED),
        (ExceptionGroup("", [program(1), op("timeout")]), State.QUEUED),
        (ExceptionGroup("", [program(1), ConnectionError()]), State.QUEUED),
        (caused(op("timeout"), program(1)), State.QUEUED),
        (during(ConnectionError(), program(1)), State.QUEUED),
        (caused(ValueError("Its own cause."), None), State.QUEUED),
    ],
    ids=repr,
)
async def test_a_wrapped_input_failure_ends_the_job_unless_something_else_failed(error, state):
    app = rota.App()

    @app.job(max_tries=3)
    async def cut(ctx, payload):
        raise error

    with rota.testing.in_memory(app) as queue:
        assert (await queue.run_one(cut)).state is state


@pytest.mark.parametrize(
    ("state", "recorded", "claimed", "expected"),
    [
        ("Expired", "platform", None, "platform"),
        ("Expired", None, None, None),
        ("Expired", "runner", None, "runner"),
        ("Failed", "runner", "platform", "runner"),
        ("Failed", "platform", "platform", "runner"),
        ("Failed", "platform", None, "runner"),
        ("Failed", None, None, "runner"),
        ("Failed", "input", "input", "input"),
        ("Expired", "input", None, None),
        ("Cancelled", None, None, None),
        ("Running", None, None, None),
    ],
)
def test_the_class_of_a_job_is_platform_only_if_the_gateway_observed_it(state, recorded, claimed, expected):
    assert failure_classes.of_job(state, {"class": recorded, "claimedClass": claimed}) == expected


@pytest.mark.parametrize(
    ("state", "error", "expected"),
    [
        ("Failed", {"class": "platform", "code": "disk_full"}, "platform"),
        ("Failed", {"class": "platform", "code": "container_unavailable"}, "platform"),
        ("Failed", {"class": "platform", "code": "timeout"}, "runner"),
        ("Failed", {"class": "runner", "code": "disk_full"}, "runner"),
        ("Failed", None, "runner"),
        ("Expired", None, None),
        ("Cancelled", {"class": "platform", "code": "disk_full"}, None),
    ],
)
def test_a_failed_job_blames_the_platform_only_for_its_infrastructure(state, error, expected):
    assert failure_classes.of_job(state, error) == expected


@pytest.mark.parametrize(
    ("target", "code", "retryable", "expected"),
    [
        ("CloudPool", "disk_full", True, True),
        ("CloudPool", "container_unavailable", True, True),
        ("CloudPool", "disk_full", False, False),
        ("CloudPool", "timeout", True, False),
        ("OrgRunner", "disk_full", True, False),
    ],
)
def test_only_a_retryable_infrastructure_error_of_the_pool_is_a_platform_fault(target, code, retryable, expected):
    assert failure_classes.is_platform_fault(target, code, retryable=retryable) is expected


@pytest.mark.parametrize(
    ("code", "expected"),
    [
        *((code, "input") for code in ("invalid_path", "argv_not_allowed", "exec_not_allowed", "render_failed")),
        *((code, "input") for code in ("invalid_args", "file_too_large", "output_too_large")),
        *((code, "runner") for code in ("timeout", "disk_full", "out_of_memory", "stage_failed", "unsupported_op")),
        *((code, "runner") for code in ("platform", "gateway_away", "session_lost", "unheard_of")),
    ],
)
def test_an_op_blames_the_input_only_with_a_known_code_that_is_not_retryable(code, expected):
    assert failure_classes.of_op(code, "It failed.", retryable=False) == expected
    assert failure_classes.of_op(code, "It failed.", retryable=True) == "runner"


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("out.mp4: No space left on device", "runner"),
        ("Exiting normally, received signal 15.", "runner"),
        ("[vost#0:0] Unknown encoder 'libx265'", "runner"),
        ("Error: Maximum for --concurrency is 2 (number of cores on this system)", "runner"),
        ("Error: getaddrinfo EAI_AGAIN localhost", "runner"),
        ("Error: getaddrinfo EAI_AGAIN cdn.example.com", "input"),
        ("in.mp4: Invalid data found when processing input", "input"),
    ],
)
def test_a_message_that_names_a_fault_of_the_machine_blames_the_runner(text, expected):
    assert failure_classes.of_op("render_failed", text, retryable=False) == expected
    assert failure_classes.of_program(1, text) == expected


@pytest.mark.parametrize(("status", "expected"), [(1, "input"), (183, "input"), (-11, "runner"), (137, "runner")])
def test_a_program_blames_the_input_only_if_it_ran_to_its_end(status, expected):
    assert failure_classes.of_program(status, "") == expected


def test_a_program_was_interrupted_if_it_got_a_signal_or_could_not_start():
    interrupted = [status for status in range(-2, 256) if failure_classes.was_interrupted(status)]
    assert interrupted == [-2, -1, 125, 126, 127, *(128 + signal for signal in range(1, 32))]


@pytest.mark.parametrize("browser", ["Chrome Headless Shell", "Chrome for Testing"])
def test_a_browser_download_is_the_runners_fault(browser):
    output = f"Bundling\nDownloading {browser} https://example.com/chrome.zip\n"
    assert failure_classes.lacks_browser(output)
    assert failure_classes.of_program(1, output) == "runner"
    assert not failure_classes.lacks_browser(f"Using {browser}")


@pytest.mark.parametrize(
    ("code", "expected"),
    [
        *((code, "input") for code in ("bad_target", "bad_org", "bad_mode", "invalid_request", "too_large")),
        ("insufficient_credits", None),
        ("organisation_disabled", None),
        ("unheard_of", "platform"),
    ],
)
def test_a_refusal_blames_the_platform_unless_the_request_or_the_account_caused_it(code, expected):
    assert failure_classes.of_refusal(code) == expected
