"""Validating the commands that `sendcmd` sends to filters."""

import pytest

from rota.errors import ArgvNotAllowed
from rota.runners.argv import Listing, compile_argv
from rota.runners.argv.sendcmd import compile_commands
from rota.runners.argv.syntax.graph import Option


def test_sendcmd_may_set_only_options_that_name_no_files() -> None:
    def graph(commands: str, contents: dict[str, str] | None = None) -> str:
        session = Listing(["in.mp4", "f.ttf"], contents or {})
        argv = ["-i", "in.mp4", "-vf", f"sendcmd={commands},hue", "o.mp4"]
        compiled = compile_argv("ffmpeg", argv, session).argv
        return compiled[compiled.index("-vf") + 1]

    assert graph("c='1 hue s 0; 2-3 [enter] hue h 5'") == r"sendcmd=commands=1 hue s 0\;2-3 \[enter\] hue h 5,hue"
    text = "# first\n1 drawtext@t reinit fontfile=f.ttf:text='a b';\n2 Parsed_hue_1 b 1\n"
    # The command file is inlined, and the font's path is resolved.
    assert "fontfile=./f.ttf" in graph("f=c.txt", {"c.txt": text})
    assert "c.txt" not in graph("f=c.txt", {"c.txt": text})
    for commands in (
        "0 lut3d file /etc/passwd",
        "0 lut3d@a file x",
        "0 Parsed_arnndn_0 m x",
        "0 all file x",
        "0 nobody m x",
        "0 drawtext reinit textfile=/etc/passwd",
        "0 drawtext reinit /text=f.ttf",
        "0 drawtext reinit f.ttf",
        "0 hue reinit x=y",
        "0 hue s 0 textfile",
        "0 [never] hue s 0",
        "x hue s 0",
        "0 'hue s' 0",
    ):
        with pytest.raises(ArgvNotAllowed):
            graph(f"f=c.txt:c={commands}")
        with pytest.raises(ArgvNotAllowed):
            graph("f=c.txt", {"c.txt": commands})


def commands_of(text):
    return compile_commands(
        "-vf",
        text,
        refused=lambda name: frozenset({"file"} if name == "lut3d" else ()),
        check_options=lambda where, name, options: (*options, Option("checked", name)),
    )


@pytest.mark.parametrize(
    ("text", "written"),
    [
        ("# only a comment", ""),
        ("# a\n # b\n1  hue s 0 ,\n hue h 1 ;\n# c\n2-0:03.5 eq gamma 2;", "1 hue s 0,hue h 1;2-0:03.5 eq gamma 2"),
        ("1 [enter+leave]hue@a s 0", "1 [enter+leave] hue@a s 0"),
        ("1 hue s 'a b,c;d'", r"1 hue s a\ b\,c\;d"),
        ("1 hue file x", "1 hue file x"),
        ("1 Parsed_drawtext_2 reinit text=a", "1 Parsed_drawtext_2 reinit text=a:checked=drawtext"),
    ],
)
def test_commands_are_regenerated_without_comments_and_quotes(text, written):
    assert commands_of(text) == written


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("1- hue s 0", "'1-' is not a valid time interval"),
        ("1 hue s 0 1", "a target, a name and one argument"),
        ("1 hue", "is malformed"),
        ("1 a/b s 0", "is malformed"),
        ("1 all reinit text=a", "only with drawtext"),
        ("1 lut3d@a file x", "the command 'file' is not allowed"),
        ("1 Parsed_lut3d_0 file x", "the command 'file' is not allowed"),
    ],
)
def test_a_malformed_or_protected_command_is_rejected(text, reason):
    with pytest.raises(ArgvNotAllowed, match=reason):
        commands_of(text)
