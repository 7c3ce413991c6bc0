"""The output of a running command, from its streams to the job's log."""

import pytest

from rota.interfaces.sessions import CommandProgress
from rota.runners.ops import plain
from rota.runners.output_tail import TailReader, TailWriter
from rota.worker.io.execution.logs.command_log import FULL, CommandLog


def test_each_line_arrives_whole_and_once_however_it_is_split():
    writer, reader, lines = TailWriter(), TailReader(), []
    writer.write("stderr", b"\x1b[31mno newline")
    for byte in "hé😀\r\n  ^\0\n1/2\r2/2\rsame\nsame\n".encode():
        writer.write("stdout", bytes([byte]))
        lines += reader.read(writer.tail() and plain(writer.tail()))
    assert lines == ["hé😀", "  ^", "1/2", "2/2", "same", "same"]
    writer.close()
    assert reader.read(plain(writer.tail())) == ("no newline",)


def test_a_flood_keeps_its_end_and_counts_the_rest():
    writer = TailWriter()
    writer.write("stdout", (b"x" * 5000 + b"\n") * 300 + b"end\n")
    assert TailReader().read(plain(writer.tail())) == ("[… 293 lines omitted …]", *["x" * 1000] * 7, "end")


@pytest.mark.parametrize("tail", ["text", {"text": 1, "lines": 1}, {"text": "x" * 8001, "lines": 1}])
def test_an_invalid_tail_is_ignored(tail):
    assert TailReader().read(tail) == ()


@pytest.mark.parametrize(("line", "count"), [("x", 249), ("x" * 1000, 65)], ids=["short", "long"])
def test_output_takes_a_quarter_of_the_log(line, count):
    stored = []
    log = CommandLog(lambda _level, event, _fields: stored.append(event))
    for _ in range(10):
        log.add(CommandProgress("exec", None, (line,) * 100))
    assert stored == [f"exec: {line}"] * count + [FULL]
