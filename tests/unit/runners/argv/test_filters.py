"""Validating filter graphs, and resolving the options that name files."""

import pytest

from rota.errors import ArgvNotAllowed
from rota.runners.argv import compile_argv
from rota.runners.argv.filters import _ALIASES, _POSITIONAL, OPTIONS, ROLES
from rota.runners.argv.syntax.graph import parse_options
from tests.unit.runners.argv.commands import SESSION, compiled, refused


@pytest.mark.parametrize(
    ("graph", "right"),
    [
        ("sendcmd=f=cmd.txt,eq", True),
        ("asendcmd=c='1 volume volume 0.5',volume", True),
        ("sendcmd=c='1 drawtext reinit textfile=x'", False),
        ("sendcmd=c='1 [enter] lut3d file x'", False),
        ("sendcmd=c='1 [x drawtext] a b'", False),
        ("sendcmd=c='1 drawtext x 1#\\n2 a b c'", False),
        ("drawtext=font='Arial\\:style=Bold':text=a", True),
        ("drawtext=font='Sans\\:file=/x':text=a", False),
        ("drawtext=/text=q.txt", False),
        ("frei0r=x", False),
        ("libvmaf=model=path=x", False),
        ("libvmaf=model='version=vmaf_v0.6.1\\:name=a|path=q.txt'", True),
        ("libvmaf=model='version=a|pa\\\\\\th=/etc/passwd'", False),
        ("libvmaf=model='version=a|path=../q.txt'", False),
        ("libvmaf=model='version=/etc/x'", False),
        ("libvmaf=model=version", False),
        ("libvmaf=feature='name=psnr|name=float_ssim'", True),
        ("libplacebo", False),
        ("dnn_detect", False),
        ("subtitles@a=q.txt:q.txt:q.txt:1:2:3:4:5:6", False),
        ("curves=vintage:plot=p.txt", True),
        ("metadata=print:file=-", True),
    ],
)
def test_filter_graphs_are_validated(graph: str, right: bool) -> None:
    if right:
        compiled("-vf", graph, "o.mp4")
    else:
        refused("-vf", graph, "o.mp4")


def test_a_filter_may_write_its_report_to_standard_output() -> None:
    assert "metadata=mode=print:file=-" in compiled("-vf", "metadata=print:file=-", "o.mp4")


def test_the_filter_tables_are_consistent() -> None:
    assert set(ROLES) <= set(OPTIONS)
    assert set(_POSITIONAL) == set(ROLES)
    for name, roles in ROLES.items():
        assert set(roles) <= OPTIONS[name], name
        assert set(_ALIASES.get(name, {})) <= OPTIONS[name], name
        assert set(_POSITIONAL[name].split()) <= OPTIONS[name], name


def test_a_positional_option_may_not_follow_a_named_one() -> None:
    assert [option.key for option in parse_options("1:w=2:3")] == [None, "w", None]
    with pytest.raises(ArgvNotAllowed, match="follows a named option"):
        compile_argv("ffmpeg", ["-i", "in.mp4", "-vf", "scale=w=1:2", "o.mp4"], SESSION)
