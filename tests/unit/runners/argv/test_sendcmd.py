"""Validating the commands that `sendcmd` sends to filters."""

import pytest

from rota.errors import ArgvNotAllowed
from rota.runners.argv import Listing, compile_argv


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
