"""The arguments of workspace ops, which are validated before anything is sent."""

import pytest

from rota.errors import OpFailed
from rota.runners import ops
from rota.runners.client import workspace_ops
from rota.runners.client.workspace_ops import BATCH_BYTES_MAX, batches, bytes_of, canonical, exec_args, write_args
from rota.runners.journal.entries import Entry


def test_a_path_is_made_canonical():
    assert canonical("./src//a.ts") == "src/a.ts"


@pytest.mark.parametrize("content", ["é", "é".encode(), bytearray("é".encode()), memoryview("é".encode())])
def test_content_is_text_or_any_buffer(content):
    converted = bytes_of(content)
    assert (type(converted), converted) == (bytes, b"\xc3\xa9")


@pytest.mark.parametrize(
    ("call", "args", "code"),
    [
        (canonical, ["../a"], "invalid_path"),
        (bytes_of, ["a\ud800"], "invalid_args"),
        (exec_args, ["echo 'open", [], 1], "exec_not_allowed"),
        (exec_args, [" ", [], 1], "exec_not_allowed"),
        (exec_args, [["", "a"], [], 1], "exec_not_allowed"),
        (exec_args, ["ls", [7], 1], "invalid_args"),
        (exec_args, ["ls", ["\ud800"], 1], "invalid_args"),
        (exec_args, ["ls", [], 0], "invalid_args"),
        (exec_args, ["ls", [], 1.5], "invalid_args"),
    ],
)
def test_an_invalid_value_is_refused_with_the_code_of_a_runner(call, args, code):
    with pytest.raises(OpFailed, match="The op was not sent") as caught:
        call(*args)
    assert (caught.value.code, caught.value.retryable) == (code, False)


@pytest.mark.parametrize(
    ("call", "args", "message"),
    [
        (canonical, [b"a"], "must be a str, not bytes"),
        (bytes_of, [7], "must be str or bytes, not int"),
        (exec_args, ["ls", "-la", 1], r"such as \['-la'\]"),
    ],
)
def test_a_wrong_type_is_a_type_error(call, args, message):
    with pytest.raises(TypeError, match=message):
        call(*args)


@pytest.mark.parametrize("command", ["npm run 'a b'", ["npm", "run", "a b"]])
def test_only_a_command_that_is_a_string_is_split(command):
    assert exec_args(command, ["c d"], 1) == ops.ExecArgs("npm", ("run", "a b", "c d"), 1)


@pytest.mark.parametrize(
    ("content", "sent"),
    [
        (b"abcd", ("abcd", "utf8")),
        (b"abcde", ("YWJjZGU=", "base64")),
        (b"\n\n\n", ("CgoK", "base64")),
        (b"\xff", ("/w==", "base64")),
        (b"abcdef", ("YWJjZGVm", "base64")),
        (b"abcdefg", None),
    ],
)
def test_content_is_sent_as_text_if_its_json_fits_and_otherwise_in_base64(monkeypatch, content, sent):
    monkeypatch.setattr(workspace_ops, "INLINE_BYTES_MAX", 6)
    args = write_args("a", content)
    assert (args and (args.content, args.encoding)) == sent


def test_a_nul_character_is_never_sent_as_text():
    assert write_args("a", b"a\0b") == ops.WriteFileArgs("a", "YQBi", "base64")


@pytest.mark.parametrize(
    ("sizes", "counts"),
    [
        ([], []),
        ([None] * 200, [200]),
        ([1] * 401, [200, 200, 1]),
        ([BATCH_BYTES_MAX - 1, 1], [2]),
        ([BATCH_BYTES_MAX, 1, 1], [1, 2]),
        ([BATCH_BYTES_MAX + 1, 1, BATCH_BYTES_MAX + 1], [1, 1, 1]),
    ],
)
def test_batches_are_limited_by_their_count_and_their_size(sizes, counts):
    files = [Entry(sequence=n, path=str(n), kind="write", bytes=size, recorded_at="") for n, size in enumerate(sizes)]
    divided = list(batches(files))
    assert list(map(len, divided)) == counts
    assert [entry for batch in divided for entry in batch] == files
