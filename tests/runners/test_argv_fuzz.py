"""Fuzzes filter graphs: the gate never crashes, allows no path outside the session, and parses like ffmpeg."""

from pathlib import Path

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from rota.errors import ArgvNotAllowed
from rota.runners.argv import Listing, compile_argv
from rota.runners.argv.syntax.graph import emit, parse
from rota.runners.argv.syntax.tokens import Cursor, escape, read_token
from tests.runners.sessions import found_tools, run

SESSION = Listing(
    ["in.mp4", "logo.png", "fonts/Inter.ttf", "subs.srt", "t.txt", "link", "down"], {}, {"link": "/etc", "down": "../x"}
)
FAST = settings(max_examples=150, deadline=None, suppress_health_check=[HealthCheck.too_slow])

OUTSIDE = st.sampled_from(
    [
        "/etc/passwd",
        "../secret.mp4",
        "fonts/../../x",
        "http://127.0.0.1/x",
        "file:in.mp4",
        "concat:in.mp4|/etc/passwd",
        "subfile,,start,0,end,0,,:/etc/passwd",
        "link/passwd",
        "down",
        "~/.ssh/id_rsa",
        "c:\\x",
        "\\\\host\\share",
        "pipe:0",
        "data:,x",
        "in.mp4\n/etc/passwd",
        "tcp://h:1",
    ]
)
FILE_OPTIONS = st.sampled_from(
    [
        ("movie", "filename"),
        ("movie", None),
        ("amovie", "filename"),
        ("subtitles", None),
        ("subtitles", "f"),
        ("ass", "filename"),
        ("drawtext", "textfile"),
        ("drawtext", "fontfile"),
        ("drawtext", None),
        ("lut3d", "file"),
        ("lut3d", None),
        ("curves", "psfile"),
        ("removelogo", None),
        ("psnr", "stats_file"),
        ("psnr", "f"),
        ("ssim", None),
        ("metadata", "file"),
        ("vidstabdetect", "result"),
        ("vidstabtransform", None),
        ("arnndn", "m"),
        ("sendcmd", "f"),
        ("showcqt", "fontfile"),
        ("libvmaf", "log_path"),
        ("subtitles", "fontsdir"),
    ]
)


@st.composite
def disguised(draw: st.DrawFn, text: str, special: str) -> str:
    """Generates one level of ffmpeg escaping for a text, with each character bare, escaped or quoted."""
    out: list[str] = []
    for index, character in enumerate(text):
        bare = character not in special + "\\'" and not (character.isspace() and index in {0, len(text) - 1})
        ways = ["\\" + character] + ([character] if bare else []) + ([f"'{character}'"] if character != "'" else [])
        out.append(draw(st.sampled_from(ways)))
    return "".join(out)


@st.composite
def hidden_paths(draw: st.DrawFn) -> str:
    """Generates a graph in which a filter names a path outside the session, with random escaping."""
    name, key = draw(FILE_OPTIONS)
    path = draw(OUTSIDE)
    value = draw(disguised(path, ":=" if key is None else ":"))
    arguments = draw(disguised(value if key is None else f"{key}={value}", "[],;"))
    before = draw(st.sampled_from(["", "hflip,", "[in]scale=64:-2[s];[s]", "null;\n ", "sws_flags=bicubic;", "[0:v]"]))
    after = draw(st.sampled_from(["", "[x]", ",vflip", "[x];[in][x]overlay", " ", ";null"]))
    spelt = draw(disguised(name, "=,;["))
    return before + spelt + draw(st.sampled_from(["=", " = ", "@a="])) + arguments + after


@pytest.mark.soak
@FAST
@given(hidden_paths(), st.sampled_from(["-vf", "-filter:v:0", "-filter_complex", "-lavfi", "-af", "lavfi", "script"]))
def test_no_escaping_hides_an_outside_path(graph: str, option: str) -> None:
    session = SESSION
    if option == "lavfi":
        argv = ["-f", "lavfi", "-i", graph, "-f", "null", "-"]
    elif option == "script":
        session = Listing([*SESSION.files, "g.txt"], {"g.txt": graph}, SESSION.links)
        argv = ["-i", "in.mp4", "-filter_complex_script", "g.txt", "-f", "null", "-"]
    else:
        argv = ["-i", "in.mp4", option, graph, "-f", "null", "-"]
    with pytest.raises(ArgvNotAllowed):
        compile_argv("ffmpeg", argv, session)


PIECES = st.sampled_from(
    [
        "movie",
        "drawtext",
        "scale",
        "hflip",
        "[in]",
        "[x]",
        "=",
        ":",
        ",",
        ";",
        "'",
        "\\",
        "/etc/passwd",
        "filename",
        "text",
        "in.mp4",
        " ",
        "\n",
        "@",
        "sws_flags=",
        "w",
        "1",
        "%{",
        "|",
        "..",
        "/",
        "textfile",
        "fontfile",
        "é",
        "[",
        "]",
    ]
)
RANDOM_TEXT = st.lists(PIECES, max_size=14).map("".join) | st.text(max_size=30)


@pytest.mark.ci
@FAST
@given(RANDOM_TEXT)
def test_parsing_and_emitting_a_graph_round_trips(text: str) -> None:
    try:
        graph = parse(text, argument="graph")
    except ArgvNotAllowed:
        return
    assert parse(emit(graph), argument="graph") == graph
    assert emit(parse(emit(graph), argument="graph")) == emit(graph)


@pytest.mark.ci
@FAST
@given(st.lists(RANDOM_TEXT, max_size=6), st.sampled_from(["ffmpeg", "ffprobe"]))
def test_random_arguments_are_rejected_or_stay_inside_the_session(words: list[str], tool: str) -> None:
    for argv in (words, ["-i", "in.mp4", *words], ["-i", "in.mp4", "-vf", *words, "-f", "null", "-"]):
        try:
            compiled = compile_argv(tool, argv, SESSION)
        except ArgvNotAllowed:
            continue
        named = compiled.reads + compiled.writes
        assert not [path for path in named if path.startswith("/") or ".." in path.split("/")]


@FAST
@given(st.text(min_size=1, max_size=20), st.sampled_from([":", "[],;", ":=", " \t\r\n", "|"]))
def test_escaping_round_trips(text: str, special: str) -> None:
    cursor = Cursor(escape(text, special) + special[0])
    assert read_token(cursor, special) == text
    assert cursor.next == special[0]


@pytest.mark.soak
@FAST
@given(st.data(), st.text(alphabet="aß:=[],;'\\ |%{}@/", min_size=1, max_size=12))
def test_both_levels_of_escaping_are_removed(data: st.DataObject, text: str) -> None:
    value = data.draw(disguised(text, ":"))
    arguments = data.draw(disguised(f"text={value}", "[],;"))
    graph = parse(f"drawtext={arguments}[out]", argument="graph")
    [[only]] = graph.chains
    assert [(option.key, option.value) for option in only.options] == [("text", text)]


@pytest.mark.soak
@pytest.mark.skipif(not found_tools(), reason="no ffmpeg is here")
def test_ffmpeg_parses_values_as_the_gate_does(tmp_path: Path) -> None:
    """ffmpeg's own parser is the reference: it stores each parsed value in frame metadata, which ffprobe prints."""
    ffprobe = found_tools()[0].ffprobe
    show = ["-show_entries", "frame_tags=k", "-of", "default=nw=1:nk=1"]
    spellings = [
        "plain",
        r"a\:b",
        r"a\\:b",
        r"'a:b'",
        r"'a\:b'",
        r"it\\\'s",
        r"'it'\\\''s'",
        r"a\,b",
        r"'a,b'",
        r"a\[b\]",
        "  both  ",
        r"\ both\ ",
        "in'ner'",
        r"x\\\\y",
        r"'x\\y'",
        r"a=b",
        "a b",
        r"tail\\",
        "'open",
        r"\a\b",
        "a'b'c'd'",
        r"'\\\:'",
    ]
    for spelling in spellings:
        graph = f"color=s=16x16:d=0.04,metadata=mode=add:key=k:value={spelling}"
        try:
            [[_, only]] = parse(graph, argument="graph").chains
            ours = [option.value for option in only.options if option.key == "value"]
            compile_argv("ffprobe", ["-f", "lavfi", "-i", graph], SESSION)
            again = emit(parse(graph, argument="graph"))
        except ArgvNotAllowed:
            continue
        for text in (graph, again):
            shown = run(ffprobe, ["-v", "error", "-f", "lavfi", "-i", text, *show], tmp_path)
            assert [shown.stdout.decode().removesuffix("\n")] == ours, (spelling, shown.stderr)
