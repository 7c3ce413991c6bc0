"""Validating the parameter strings of encoders."""

import pytest

from tests.unit.runners.argv.commands import compiled, refused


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
