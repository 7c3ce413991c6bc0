"""Validating filter graphs, and resolving the options that name files."""

import pytest

from rota.errors import ArgvNotAllowed
from rota.runners.argv import Listing, compile_argv
from rota.runners.argv.files import FileAccess
from rota.runners.argv.filters import _ALIASES, _POSITIONAL, OPTIONS, ROLES, compile_graph
from rota.runners.argv.syntax.graph import parse, parse_options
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


FILES = Listing(["a.mp4", "a.png", "a%d.png", "f.ttf", "fonts/b.ttf", "s.srt", "transforms.trf"])


def graph_of(text):
    access = FileAccess(FILES)
    return compile_graph(text, argument="-vf", access=access), access.reads, access.writes + access.templates


def options_of_first(text):
    return {option.key: option.value for option in parse(graph_of(text)[0], argument="-vf").chains[0][0].options}


@pytest.mark.parametrize(
    ("text", "written", "reads", "writes"),
    [
        ("scale=2:2:threads=1", "scale=2:2:threads=1", [], []),
        ("drawtext=f.ttf:hello", "drawtext=fontfile=./f.ttf:text=hello", ["f.ttf"], []),
        ("ass=f=s.srt:fontsdir=fonts", "ass=filename=./s.srt:fontsdir=./fonts", ["s.srt", "fonts/b.ttf"], []),
        ("removelogo=a.png", "removelogo=filename=./a.png", ["a.png"], []),
        ("psnr=f=p.log", "psnr=stats_file=./p.log", [], ["p.log"]),
        ("signature=filename=s%d.xml", "signature=filename=./s%d.xml", [], ["s%d.xml"]),
        ("vidstabdetect", "vidstabdetect=result=./transforms.trf", [], ["transforms.trf"]),
        ("vidstabdetect=t.trf", "vidstabdetect=result=./t.trf", [], ["t.trf"]),
        ("vidstabtransform", "vidstabtransform=input=./transforms.trf", ["transforms.trf"], []),
    ],
)
def test_each_file_of_a_filter_is_named_resolved_and_recorded(text, written, reads, writes):
    assert graph_of(text) == (written, reads, writes)


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("lut3d=f.ttf:nearest", "the value 'nearest' needs the name of its option"),
        ("psnr=a.log:f=b.log", "the option stats_file is given twice"),
        ("sendcmd=c=a:f=b", "either commands or a command file"),
        ("removelogo=a.mp4", "is not an image"),
        ("removelogo=a%d.png", "contains a pattern character"),
        ("movie", "it names no file"),
        ("movie=a.mp4:f=hls", "the format 'hls' is not allowed"),
        ("movie=a.mp4:format_opts=a", "this option is not allowed"),
    ],
)
def test_a_file_option_that_cannot_be_checked_is_rejected(text, reason):
    with pytest.raises(ArgvNotAllowed, match=reason):
        graph_of(text)


def test_a_movie_is_pinned_to_its_requested_format():
    assert options_of_first("amovie=a.mp4:f=mp4") == {
        "filename": "./a.mp4",
        "format_name": "mov",
        "format_opts": "protocol_whitelist=file,pipe:format_whitelist=mov",
    }


@pytest.mark.parametrize(("count", "is_short"), [(16, False), (17, True)])
def test_the_lists_of_demuxers_are_shortened_for_more_than_sixteen_movies(count, is_short):
    pins = options_of_first(";".join(["movie=a.mp4"] * count))["format_opts"]
    assert (pins == "protocol_whitelist=file,pipe:format_whitelist=mov,image2") is is_short
