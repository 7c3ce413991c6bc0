"""Exec calls from a child process to its worker, and their replies."""

import io
from pathlib import Path
from typing import Any

import pytest

from rota.errors import ExecError, ExecFailed, ExecLost, ExecRefused, NoSlot, RotaError, SettingsError
from rota.interfaces.commands import Call, Completed
from rota.queue.payloads.plans import plan_of
from rota.slots.messages import Receipt
from rota.steps.results import decoder_of, encode_result
from rota.worker.children import child_calls
from rota.worker.children.child_calls import (
    ExecReply,
    ExecRequest,
    Report,
    call_from_message,
    error_message,
    reply_message,
    request_message,
    result_from_reply,
)
from rota.worker.children.child_messages import ForRun, Frames, Ready, frame

REPORT = Report("exit", 0, None, None, None, 1.5, 7, 3, 2, 0, None, False, True)


def round_trip(message: ExecRequest | ExecReply) -> Any:
    if isinstance(message, ExecReply):
        return Frames().feed(frame(ForRun(1, message)))[0].update
    (arrived,) = Frames().feed(frame(message))
    return arrived


def test_a_call_arrives_unchanged_but_under_the_jobs_name() -> None:
    moved: list[int] = []
    made = Call(
        "ocr",
        {"page": 3, "fast": True},
        b"in",
        env={"TZ": "UTC"},
        priority=4,
        tenant="acme",
        timeout_s=2.5,
        wait_s=1.0,
        check=False,
        name="somebody else's",
    )
    call = call_from_message(round_trip(request_message(7, made)), name="job", moved=lambda: moved.append(1))
    assert (call.service, call.args, call.stdin, call.env) == ("ocr", {"page": 3, "fast": True}, b"in", {"TZ": "UTC"})
    assert (call.priority, call.tenant, call.timeout_s, call.wait_s, call.check) == (4, "acme", 2.5, 1.0, False)
    assert call.name == "job"
    call.moved()
    assert moved == [1]
    assert call_from_message(round_trip(request_message(8, Call("ocr", ("a", 1)))), name="job", moved=print).args == [
        "a",
        1,
    ]


@pytest.mark.parametrize("stdin", [b"abc", [b"a", b"bc"], io.BytesIO(b"abc"), bytearray(b"abc"), iter([b"abc"])])
def test_the_input_is_sent_as_bytes(stdin: Any) -> None:
    assert (
        call_from_message(round_trip(request_message(1, Call("cat", stdin=stdin))), name="job", moved=print).stdin
        == b"abc"
    )


def test_a_file_is_sent_as_its_absolute_path(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    call = call_from_message(round_trip(request_message(1, Call("cat", stdin=Path("page")))), name="job", moved=print)
    assert call.stdin == tmp_path / "page"


async def chunks() -> Any:
    yield b""


@pytest.mark.parametrize(
    "stdin", ["text", io.StringIO("text"), [1], chunks(), b"x" * 11, [b"x" * 6] * 2, io.BytesIO(b"x" * 11)]
)
def test_input_that_cannot_be_sent_is_refused(stdin: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(child_calls, "INPUT_BYTES_MAX", 10)
    with pytest.raises(ExecRefused):
        request_message(1, Call("cat", stdin=stdin))


def test_a_reply_carries_the_output_and_the_receipt() -> None:
    done = result_from_reply(round_trip(reply_message(3, Completed(b"out", REPORT))))
    assert (done.output, done.receipt) == (b"out", REPORT)


def test_a_step_in_the_child_keeps_a_success_whose_exit_status_is_not_zero() -> None:
    sent = Completed(b"", Receipt(ended_by="exit", exit=1, success=True))
    stored = encode_result("grep", result_from_reply(round_trip(reply_message(3, sent))), plan_of(Completed))
    assert decoder_of("grep", Completed, trusts=True)(stored).receipt.ok


@pytest.mark.parametrize(
    ("error", "kind"),
    [
        (ExecLost("gone"), ExecLost),
        (ExecRefused("no"), ExecRefused),
        (SettingsError("no exec servers"), SettingsError),
        (ZeroDivisionError("ours"), ExecError),
    ],
)
def test_the_exception_of_a_call_is_raised_in_the_child(error: Exception, kind: type[RotaError]) -> None:
    with pytest.raises(kind, match=str(error)) as caught:
        result_from_reply(round_trip(error_message(3, error)))
    assert type(caught.value) is kind


def test_an_exception_keeps_its_attributes() -> None:
    with pytest.raises(ExecFailed, match="badly") as bad:
        result_from_reply(round_trip(error_message(3, ExecFailed("badly", receipt=REPORT))))
    assert bad.value.receipt == REPORT
    with pytest.raises(NoSlot, match="none came") as none:
        result_from_reply(round_trip(error_message(3, NoSlot("none came", after_s=60.0))))
    assert none.value.after_s == 60.0


def test_an_invalid_message_raises_value_error() -> None:
    for body in (b"\xc1", frame(Ready())[4:].replace(b"Ready", b"Other")):
        with pytest.raises(ValueError, match="does not know"):
            list(Frames().feed(len(body).to_bytes(4, "big") + body))
