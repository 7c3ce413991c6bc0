"""Checks the runner protocol's frames against golden files, and the conventions for those files.

Gateway frames are decoded as a runner would decode them, and vice versa. Both sides send heartbeat, drain and bye; for
these, the file name's variant identifies the sender.
"""

import json
import re
from pathlib import Path
from typing import Any

import msgspec
import pytest

from rota.errors import ProtocolError
from rota.runners import messages, ops
from rota.runners.codes import CancelReason, CloseCode, FailureClass, JobType, OpCode, Outcome, RejectReason
from rota.runners.frames import Frame, encode, from_gateway, from_runner
from rota.runners.messages import AnyMessage, GatewayMessage, RunnerMessage

FIXTURES = sorted((Path(__file__).parent / "fixtures" / "runners").glob("*.json"))
FROM_RUNNER = {kind.type: kind for kind in RunnerMessage.__args__}
FROM_GATEWAY = {kind.type: kind for kind in GatewayMessage.__args__}
CATALOGUE = {
    "hello", "welcome", "heartbeat", "ready", "assign", "accept", "reject", "progress", "op.request", "op.response",
    "complete", "fail", "cancel", "drain", "bye",
}  # fmt: skip
each_fixture = pytest.mark.parametrize("path", FIXTURES, ids=lambda path: path.stem)


def type_of(path: Path) -> str:
    return next(name for name in sorted(CATALOGUE, key=len, reverse=True) if path.name.startswith(f"{name}."))


def of_gateway(path: Path) -> bool:
    kind = type_of(path)
    return kind not in FROM_RUNNER or (kind in FROM_GATEWAY and not path.stem.split(".")[-1].startswith("runner"))


def read(path: Path, content: Any = None) -> Frame:
    text = path.read_text() if content is None else json.dumps(content)
    frame = from_gateway(text) if of_gateway(path) else from_runner(text)
    assert frame is not None
    return frame


def wire_form(part: messages.Part) -> Any:
    return json.loads(msgspec.json.encode(ops.plain(part)))


def test_the_catalogue_has_fifteen_types_and_each_has_a_golden_file() -> None:
    assert len(CATALOGUE) == 15
    assert set(FROM_RUNNER) | set(FROM_GATEWAY) == CATALOGUE
    assert {type_of(path) for path in FIXTURES} == CATALOGUE


@each_fixture
def test_a_golden_file_is_an_envelope_named_by_its_type(path: Path) -> None:
    content = json.loads(path.read_text())
    assert (content["v"], content["type"]) == (1, type_of(path))
    assert isinstance(content["id"], str)
    assert isinstance(content["payload"], dict)
    kind = (FROM_GATEWAY if of_gateway(path) else FROM_RUNNER)[content["type"]]
    for name in kind.needs:
        assert content[name]


@each_fixture
def test_a_golden_file_holds_obviously_fake_values(path: Path) -> None:
    text = path.read_text()
    for url in re.findall(r"https?://[^\"\s]+", text):
        assert re.fullmatch(r"https://[a-z]+\.invalid/[^?]+\?sig=FIXTURE", url)
    for secret in re.findall(r'"(?:jobToken|credential|sig|nonce)": "([^"]*)"', text):
        assert secret == "FIXTURE.job.token" or secret.startswith("FIXTURE-")
    assert not re.search(r"eyJ[A-Za-z0-9_-]{10}|BEGIN|(?i:api_?key|secret|password)|AKIA|sk-", text)


@each_fixture
def test_each_golden_frame_round_trips(path: Path) -> None:
    frame = read(path)
    assert type(frame.message) is (FROM_GATEWAY if of_gateway(path) else FROM_RUNNER)[type_of(path)]
    assert json.loads(encode(frame)) == json.loads(path.read_text())


@each_fixture
def test_unknown_fields_are_ignored_at_every_depth(path: Path) -> None:
    free = {"args", "result", "spec", "metrics"}

    def more(value: Any) -> Any:
        if isinstance(value, list):
            return [more(item) for item in value]
        if not isinstance(value, dict):
            return value
        return {**{name: item if name in free else more(item) for name, item in value.items()}, "news": {"deep": [1]}}

    assert read(path, more(json.loads(path.read_text()))) == read(path)


@each_fixture
def test_a_missing_required_field_is_named_in_the_error(path: Path) -> None:
    content = json.loads(path.read_text())
    kind = (FROM_GATEWAY if of_gateway(path) else FROM_RUNNER)[content["type"]]
    for field in (field for field in msgspec.structs.fields(kind) if field.required):
        less = {name: value for name, value in content["payload"].items() if name != field.encode_name}
        with pytest.raises(ProtocolError, match=f"`{field.encode_name}`"):
            read(path, {**content, "payload": less})
    for name in ("v", "type", "id", "payload", *kind.needs):
        with pytest.raises(ProtocolError, match=f"`{name}`"):
            read(path, {key: value for key, value in content.items() if key != name})


@each_fixture
def test_repr_hides_secrets(path: Path) -> None:
    shown = repr(read(path))
    assert "FIXTURE" not in shown.replace("FIXTURE-nonce-0123456789", "")


@pytest.mark.parametrize("path", [path for path in FIXTURES if type_of(path) == "op.request"], ids=lambda p: p.stem)
def test_the_arguments_of_each_op_have_a_type(path: Path) -> None:
    request = read(path).message
    assert isinstance(request, messages.OpRequest)
    types = [job_type for job_type, known in ops.OPS.items() if request.op in known]
    for job_type in types:
        assert wire_form(ops.args_of(job_type, request.op, request.args)) == request.args
    if not types:
        assert request.op == "teleport"


@pytest.mark.parametrize(
    "path",
    [path for path in FIXTURES if type_of(path) == "op.response" and "error-" not in path.stem],
    ids=lambda path: path.stem,
)
def test_the_result_of_each_op_has_a_type(path: Path) -> None:
    response = read(path).message
    assert isinstance(response, messages.OpResponse)
    assert response.result is not None
    op = path.stem.removeprefix("op.response.").split("-")[0]
    for job_type in (job_type for job_type, known in ops.OPS.items() if op in known):
        assert wire_form(ops.result_of(job_type, op, response.result)) == response.result


def test_each_op_has_golden_frames_of_both_directions() -> None:
    for op in ops.MEDIA_OPS.keys() | ops.WORKSPACE_OPS.keys():
        names = {path.stem for path in FIXTURES}
        assert {f"op.request.{op}", f"op.response.{op}"} <= names


def test_each_known_enum_value_has_a_golden_frame() -> None:
    all_text = " ".join(path.read_text() for path in FIXTURES)
    for enum in (
        RejectReason,
        CancelReason,
        FailureClass,
        Outcome,
        JobType,
        OpCode,
    ):
        for value in enum:
            assert f'"{value}"' in all_text


def test_unknown_types_are_ignored_by_both_sides() -> None:
    news = '{"v":1,"type":"parley","id":"1","payload":{"x":1}}'
    assert from_runner(news) is None
    assert from_gateway(news) is None
    welcome = next(path for path in FIXTURES if path.stem == "welcome.pool")
    assert from_runner(welcome.read_text()) is None, "only a gateway sends this type"


def test_the_close_codes_match_the_protocol() -> None:
    assert {int(code) for code in CloseCode} == {1000, 1001, 1009, 4400, 4401, 4403, 4408, 4409, 4429}


def test_every_message_type_belongs_to_a_side() -> None:
    assert set(AnyMessage.__args__) == set(RunnerMessage.__args__) | set(GatewayMessage.__args__)
