"""A runner's console output: progress bars, sanitised log lines and the startup summary."""

import pytest

from rota.runners.agent.events import (
    Answer,
    EndSession,
    Notify,
    OpEnded,
    OpenSession,
    OpProgressed,
    RunOp,
    SessionEnded,
)
from rota.runners.agent.io.capabilities import HostCapabilities
from rota.runners.agent.io.display import LogDisplay, TerminalDisplay, make_display, startup_facts
from rota.runners.messages import Assign, Capabilities, Limits, OpError, Requires
from rota.runners.ops import PathArgs

JOB = "0197c0de-0000-7000-8000-000000000001"
ASSIGN = Assign(
    job_type="video.compile",
    lease_epoch=1,
    job_token="canary",
    attempt=1,
    timeout_sec=60,
    limits=Limits(max_output_bytes=1, idle_timeout_sec=60),
    requires=Requires(),
    spec={"key": "canary"},
    org_id="o",
)
SEEN = [
    Notify("goodbye", "The gateway says goodbye: \x1b[2Jevil.", urgent=True),
    OpenSession(JOB, ASSIGN),
    RunOp(JOB, 1, "video.compile", "op-1", "stat", PathArgs(path="canary"), 60.0),
    OpProgressed(JOB, 1, "op-1", "ffmpeg", 25.0, "frame \x1b]0;title\x07 25"),
    OpEnded(JOB, 1, "op-1", Answer(error=OpError(code="timeout", message="canary", retryable=True))),
    OpEnded(JOB, 1, "op-2", Answer(result={"content": "canary"})),
    EndSession(JOB, 1, 10.0, "user"),
    SessionEnded(JOB, 1),
    SessionEnded("0197c0de-0000-7000-8000-000000000002", 1),
    OpProgressed("0197c0de-0000-7000-8000-000000000002", 1, "op-9", "ffmpeg", None, None),
]


def test_without_a_terminal_events_are_logged(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level("INFO")
    display = LogDisplay()
    for item in SEEN:
        display.show(item)
    display.close()
    events = [record.message.partition(" job_id")[0].partition(" text")[0] for record in caplog.records]
    assert events == ["goodbye", "session begins", "op ended", "op ended", "session ends"]
    assert "code='timeout'" in caplog.text
    assert "canary" not in caplog.text


def test_on_a_terminal_each_session_has_a_progress_bar(capfd: pytest.CaptureFixture[str]) -> None:
    display = TerminalDisplay()
    bars: list[tuple[str, str]] = []
    try:
        for item in SEEN:
            display.show(item)
            bars += [(task.fields["percent"], task.fields["detail"]) for task in display.progress.tasks]
    finally:
        display.close()
    assert [detail for _, detail in bars] == [
        "waiting for an op",
        "stat",
        "ffmpeg frame \\x1b]0;title\\x07 25",
        "timeout, waiting for an op",
        "waiting for an op",
        "waiting for an op",
    ]
    assert [percent for percent, _ in bars] == ["", "", "25 %", "", "", ""]
    output = capfd.readouterr().err
    assert "canary" not in output
    assert "\x1b[2J" not in output
    assert "goodbye" in output


def test_a_sessions_elapsed_time_keeps_running_after_an_op_completes() -> None:
    display = TerminalDisplay()
    try:
        display.show(OpenSession(JOB, ASSIGN))
        display.show(OpProgressed(JOB, 1, "op", "stage", 100.0, None))
        (task,) = display.progress.tasks
        assert task.fields["percent"] == "100 %"
        assert not task.finished
    finally:
        display.close()


def test_the_startup_summary_shows_what_is_missing() -> None:
    capabilities = Capabilities(
        protocol_version="1.0",
        agent_version="1",
        os="linux",
        arch="amd64",
        slots=1,
        container="none",
        runtime_image_digest=None,
        ffmpeg_version="none",
        fontset_version="0",
        job_types=(),
        max_output_bytes=1,
    )
    facts = dict(
        startup_facts(
            HostCapabilities(capabilities, None, missing="ffmpeg is missing"), gateway="wss://g", name="mac-7"
        )
    )
    assert facts["ffmpeg"] == "none: ffmpeg is missing"
    assert facts["jobs"] == "none, until ffmpeg is installed"
    assert facts["isolation"] == "only the argv gate"


def test_the_display_uses_progress_bars_on_a_terminal_and_log_lines_otherwise() -> None:
    assert isinstance(make_display(terminal=False), LogDisplay)
    display = make_display(terminal=True)
    assert isinstance(display, TerminalDisplay)
    display.close()
