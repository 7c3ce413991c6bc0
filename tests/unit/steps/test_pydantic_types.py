"""What pydantic can write and read back is a valid step result, argument and message."""

import subprocess
import sys
from collections import deque
from dataclasses import dataclass
from fractions import Fraction
from ipaddress import IPv4Address
from typing import Annotated, Literal

import pydantic
import pytest
from pydantic import AfterValidator, AnyUrl, BaseModel, Field, PlainSerializer, PlainValidator, SecretStr

import rota
from rota.steps.results import decoder_of, misfit, signature_of
from rota.testing import in_memory
from tests.unit.queue.payloads.test_writer import step


class Cat(BaseModel):
    kind: Literal["cat"] = "cat"
    name: str = Field(alias="petName")


class Dog(BaseModel):
    kind: Literal["dog"] = "dog"
    chip: SecretStr | None = None


@dataclass
class Photo:
    data: bytes


@dataclass
class Scan:
    data: bytes


@pydantic.dataclasses.dataclass
class Note:
    raw: bytes


@dataclass
class Link:
    url: AnyUrl


Pet = Annotated[Cat | Dog, Field(discriminator="kind")]
Span = Annotated[range, PlainValidator(lambda ends: range(*ends)), PlainSerializer(lambda one: [one.start, one.stop])]


# The libraries are imported in functions, because every process of a run collects this file and only one runs it.
def response():
    from pydantic_ai import messages as ai

    parts = [ai.TextPart("Wait"), ai.ToolCallPart("find", {"order": 7}), ai.ThinkingPart("Hm")]
    return ai.ModelResponse, ai.ModelResponse(parts)


def history():
    from pydantic_ai import messages as ai

    return list[ai.ModelMessage], [
        ai.ModelRequest([ai.UserPromptPart("Hi")]),
        response()[1],
        ai.ModelRequest([ai.ToolReturnPart("find", {"cents": 5})]),
    ]


def optional_history():
    annotation, value = history()
    return annotation | None, value


def messages():
    from langchain_core.messages import AIMessage, BaseMessage, HumanMessage, ToolMessage

    return list[BaseMessage], [
        HumanMessage("Hi"),
        AIMessage("", tool_calls=[{"name": "find", "args": {"order": 7}, "id": "1"}]),
        ToolMessage("Found", tool_call_id="1"),
    ]


def graph_state():
    from langgraph.graph import MessagesState

    return MessagesState, {"messages": messages()[1]}


EVERYWHERE = {
    "response": response,
    "history": history,
    "optional history": optional_history,
    "graph state": graph_state,
    "union with an alias": (list[Pet], [Cat(petName="Tom"), Dog()]),
    "bytes": (list[Photo | Note], [Photo(b"\xfb\xff\0"), Note(b"abcd"), Note(b"\xff")]),
}
OF_STEPS = {
    "url in a dataclass": (Link, Link(AnyUrl("https://example.com/a"))),
    "annotated": (dict[str, Span], {"pages": range(2, 5)}),
    "standard classes": (tuple[deque[int], IPv4Address, Fraction], (deque([1]), IPv4Address(1), Fraction(1, 3))),
    "classes with the same fields": (list[Photo | Scan], [Scan(b"a")]),
    "validator in a union": (list[Pet | Annotated[int, AfterValidator(lambda n: 2 * n)]], [1]),
    "base class": messages,
}


def annotation_and_value(name):
    case = (EVERYWHERE | OF_STEPS)[name]
    return case() if callable(case) else case


async def step_results(annotation, value):
    """Returns what a step gave its task in each run."""
    app, seen = rota.App(), []

    @app.task
    async def task():
        seen.append(await rota.current().step("make", lambda: value, type=annotation))
        await rota.current().sleep("pause", 100)

    with in_memory(app) as queue:
        job = await task.aenqueue()
        await queue.drain(for_s=200)
        await app.result(job)
    return seen


@pytest.mark.parametrize("case", EVERYWHERE | OF_STEPS)
async def test_a_step_returns_its_value_in_every_run(case):
    annotation, value = annotation_and_value(case)
    assert await step_results(annotation, value) == [value, value]


async def test_a_step_returns_a_file_of_a_model():
    from pydantic_ai import messages as ai

    file = ai.BinaryContent(b"\xfb\xff\0", media_type="image/png")
    _, replayed = await step_results(ai.ModelResponse, ai.ModelResponse([ai.FilePart(file)]))
    assert [(one.data, one.identifier) for one in replayed.files] == [(file.data, file.identifier)]


async def test_a_class_that_is_recognized_by_a_computed_field_is_restored():
    from pydantic_ai import messages as ai

    image = ai.ImageUrl("https://example.com/a.png")
    history = [ai.ModelRequest([ai.ToolReturnPart("draw", ["See", image])])]
    app = rota.App()

    @app.task
    async def chat(history: list[ai.ModelMessage]) -> str:
        return history[0].parts[0].content[1].url

    with in_memory(app) as queue:
        job = await chat.aenqueue(history)
        await queue.drain()
        assert await app.result(job) == image.url
    assert [one.return_value.url for one in await step_results(ai.ToolReturn, ai.ToolReturn(image))] == [image.url] * 2


async def test_a_step_returns_a_whole_run_of_an_agent():
    from pydantic_ai import Agent, AgentRunResult

    run = await Agent("test").run("Hi")
    _, replayed = await step_results(AgentRunResult[str], run)
    assert (replayed.output, replayed.all_messages()) == (run.output, run.all_messages())


@pytest.mark.parametrize("case", EVERYWHERE)
@pytest.mark.slow
async def test_a_value_passes_through_arguments_signals_messages_and_results(case):
    annotation, value = annotation_and_value(case)
    app, seen = rota.App(), []

    @app.task
    async def child(given: annotation) -> annotation:
        return given

    @app.task
    async def parent(given: annotation) -> annotation:
        ctx = rota.current()
        (joined,) = await ctx.join("join", [await ctx.spawn("child", child.new(given))], type=annotation)
        signal, message = await ctx.wait("signal", type=annotation), await ctx.receive("next", "topic", type=annotation)
        seen.extend([given, joined, signal, message])
        return given

    with in_memory(app) as queue:
        job = await parent.aenqueue(value)
        await app.signal(job, "signal", value)
        await app.send(job, "topic", value)
        await queue.drain()
        assert seen == [value] * 4
        assert await app.result(job) == value


@pytest.mark.parametrize(
    ("annotation", "value", "reason"),
    [
        (list[Pet], [Dog(chip="1234")], r"\$\[0\].chip is a secret"),
        (list[Pet | float], [float("nan")], r"\$\[0\]"),
        (list[Pet], [Cat(petName="\0")], r"U\+0000"),
        (list[Pet], ["cat"], r"does not fit its type: \$\[0\]"),
    ],
)
def test_a_result_that_would_change_is_refused(annotation, value, reason):
    with pytest.raises(rota.StepError, match=reason):
        step(annotation, value)


def test_a_validator_applies_to_a_signal_but_not_to_a_result():
    doubled = Annotated[int, AfterValidator(lambda n: 2 * n)]
    assert (decoder_of("read", doubled)("4"), signature_of("make", print, doubled).decode("4")) == (8, 4)
    assert misfit('["4"]', decoder_of("read", list[int | None])) is not None


def test_pydantic_is_optional_and_not_imported_without_need():
    program = """
import sys, pathlib, typing, msgspec, rota
from rota.steps.results import decoder_of, misfit

assert misfit("1", decoder_of("read", dict[str, tuple[pathlib.Path | None, typing.Any, bytes]]))
assert "pydantic" not in sys.modules
sys.modules["pydantic"] = None
assert misfit("1", decoder_of("read", complex))
assert decoder_of("read", list[set[int] | list[int]])("[[1]]") == [[1]]
try:
    decoder_of("read", typing.Annotated[str, msgspec.Meta(gt=1)])
except rota.StepError as error:
    print(error)
"""
    assert "cannot be read from JSON" in subprocess.check_output([sys.executable, "-c", program], text=True)
