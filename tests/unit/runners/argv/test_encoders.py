"""Validating the parameter strings of encoders."""

import re

import pytest

from rota.errors import ArgvNotAllowed
from rota.runners.argv.encoders import compile_parameters
from rota.runners.argv.files import FileAccess
from tests.unit.runners.argv.commands import SESSION, compiled, refused


@pytest.mark.parametrize(
    ("option", "value", "right"),
    [
        ("-x264-params", "keyint=60:no-cabac:aq_mode=2", True),
        ("-x264-params", "stats=log:pass=1", True),
        ("-x264-params", "qpfile=q.txt", True),
        ("-x264-params", "qpfile=gone.txt", False),
        ("-x264-params", "opencl-clbin=x", False),
        # x264 treats any `cqm` other than its keywords as a file name.
        ("-x264-params", "cqm=jvt", True),
        ("-x264-params", "cqm=q.txt", True),
        ("-x264-params", "cqm=/etc/passwd", False),
        ("-x264-params", "cqm=../jvt", False),
        ("-x264-params", "no-cqm", False),
        ("-x264-params", "transfer=bt709:fullrange=off:log-level=error", True),
        ("-x264-params", "zones=0,100,crf=20,no-psy/101,200,q=30", True),
        ("-x264-params", "zones=0,100,stats=/tmp/x", False),
        ("-x264-params", "zones=0,100,cqm=/tmp/x", False),
        ("-x264-params", "zones=0", False),
        ("-x265-params", "zones=0,50,b=1.5", True),
        ("-x264-params", "stats='/tmp/x'", False),
        ("-x264-params", "st\\ats=/tmp/x", False),
        ("-x264opts", "dump_yuv=/tmp/x", False),
        ("-x265-params", "csv=t.csv:log-level=error", True),
        ("-x265-params", "scaling-list=default", True),
        ("-x265-params", "lambda-file=/etc/passwd", False),
        ("-x265-params", "analysis_save=../x", False),
        ("-svtav1-params", "tune=0:film-grain=8", True),
        ("-svtav1-params", "stats=/tmp/x", False),
        ("-aom-params", "enable-cdef=0", True),
        ("-aom-params", "film-grain-table=/x", False),
    ],
)
def test_encoder_parameters_are_validated(option: str, value: str, right: bool) -> None:
    """Safe keys pass unchanged, and file names must be session paths."""
    if right:
        assert option in compiled(option, value, "o.mkv")
    else:
        refused(option, value, "o.mkv")


def parameters(kind, text):
    access = FileAccess(SESSION)
    return compile_parameters(kind, text, argument="-params", access=access), access


def may_write(access, path):
    return any(re.fullmatch(pattern, path) for pattern in access.patterns)


@pytest.mark.parametrize(
    ("kind", "text", "written"),
    [
        ("x264_params", " aq_mode =2::nocabac", "aq-mode=2:nocabac"),
        ("x264_params", r"deblock=-1\:-1:psy-rd='1.0:0.15'", r"deblock=-1\:-1:psy-rd='1.0:0.15'"),
        ("x264_params", "cqm=jvt", "cqm=jvt"),
        ("x264_params", "cqm=q.txt", "cqm=./q.txt"),
        ("rav1e_params", "low_latency=true", "low_latency=true"),
    ],
)
def test_keys_and_file_names_are_written_in_canonical_form(kind, text, written):
    assert parameters(kind, text)[0] == written


def test_the_files_of_parameters_and_their_sidecars_are_recorded():
    _, access = parameters("x264_params", "qpfile=q.txt:stats=d/log")
    assert (access.reads, access.writes) == (["q.txt"], ["d/log"])
    assert may_write(access, "d/log.mbtree.temp")
    assert not may_write(access, "d/log.txt")


@pytest.mark.parametrize(
    ("kind", "text", "logs"),
    [
        ("x264_params", "pass=1", ["x264_2pass.log"]),
        ("x265_params", "pass=2", ["x265_2pass.log", "x265_analysis.dat"]),
        ("x264_params", "keyint=1", []),
    ],
)
def test_a_pass_writes_the_default_statistics_of_its_encoder(kind, text, logs):
    assert parameters(kind, text)[1].templates == logs


@pytest.mark.parametrize("name", ["'log'", r"l\og", " log", "log "])
def test_a_file_name_that_encoders_would_read_differently_is_rejected(name):
    with pytest.raises(ArgvNotAllowed, match="must not contain quotes"):
        parameters("x264_params", f"stats={name}")
