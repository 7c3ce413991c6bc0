"""Everything that an installed ffmpeg lists is either allowed, or rejected for a recorded reason.

Builds differ, and patch releases add options. So only a build that lists exactly what a reviewed build lists must have
no unknown names. Any other build may have a few, which the gate rejects. To review one, allow or give a reason for each
name that `ROTA_DEV_REVIEW_FFMPEG=1` reports, and add its digest to `REVIEWED`.
"""

import functools
import hashlib
import os
import re
from pathlib import Path

import pytest

from rota.errors import ArgvNotAllowed
from rota.runners.argv import Listing, compile_argv
from rota.runners.argv.filters import GENERIC, OPTIONS
from rota.runners.argv.output_patterns import MANY_FILES
from rota.runners.argv.tables import options_numeric, refused
from rota.runners.argv.tables.codecs import DECODERS, ENCODER_OF_CODEC, ENCODERS
from rota.runners.argv.tables.formats import BITSTREAM_FILTERS, DEMUXERS, MUXERS
from rota.runners.argv.tables.options import _ROWS, INFORMATION, RULES
from tests.runners.sessions import found_tools, run

TOOLS = found_tools()
pytestmark = pytest.mark.skipif(not TOOLS, reason="no ffmpeg is here; `./dev test` installs one")
EACH = pytest.mark.parametrize("found", TOOLS, ids=lambda found: found.name)

REVIEWED = {
    "b04bae67c7b0": "5.1.9 from Debian 12",
    "0ba733b6e61a": "8.1.2 from the media extra",
    "990580293f6a": "9.0.2 from conda-forge",
}
UNKNOWN_SHARE_MAX = 0.05

UNREACHABLE = re.compile(
    # Devices, and the codecs that use one
    r"indev|outdev|nvenc|cuvid|qsv|vaapi|v4l2m2m|vulkan|omx|amf|videotoolbox"
    # Rejected formats and decoders
    r"|^(?:fifo|hds|rtp|rtsp|sdp|whip|smooth streaming|webm dash|hls demuxer|dash$|imf|vobsub|librsvg)"
    r"|^(?:artworx|binary text|ice draw|tty|extended binary|game music|libopenmpt)"
    # Protocols whose class has another name
    r"|^(?:ipfs|libsrt|libssh|librist|urlcontext)",
    re.IGNORECASE,
)
"""The sections of `-h full` for parts that the gate never lets ffmpeg use. Protocols are added to these."""

HELP = {"h", "?", "help", "-help"}
_OPTION = re.compile(r"^  (?P<dash>-| )(?P<name>\S+) +\[?<(?P<type>\w+) *>\]? +(?P<flags>[A-Z.]{8,})", re.MULTILINE)


@functools.cache
def printed(program, *arguments):
    return run(program, ["-hide_banner", *arguments], Path(program).parent).stdout.decode(errors="replace")


def listed(program, option):
    """Returns the names in a list such as `-encoders`, each without its aliases."""
    return set(re.findall(r"^ +[A-Z.|d ]{1,6} +(\w[\w.-]*)(?:,\S+)? ", printed(program, option), re.MULTILINE))


def own_options(program):
    return set(re.findall(r"^-([\w?-]+)", printed(program, "-h", "full").partition("AVOptions:")[0], re.MULTILINE))


def sections(ffmpeg):
    parts = re.split(r"^(\S.*) AVOptions:\n", printed(ffmpeg, "-h", "full"), flags=re.MULTILINE)
    return [(title, list(_OPTION.finditer(text))) for title, text in zip(parts[1::2], parts[2::2], strict=True)]


def library_options(ffmpeg):
    """Returns the options of the allowed codecs and formats, and of the scaler and the resampler."""
    # The filter tiltandshift lists its options like a codec.
    others = {*printed(ffmpeg, "-protocols").split(), "tiltandshift"}
    return [
        option
        for title, options in sections(ffmpeg)
        if title not in others and not UNREACHABLE.search(title)
        for option in options
        if option["dash"] == "-" and "B" not in option["flags"] and "F" not in option["flags"]
    ]


def filters_of(title):
    """Expands the title of a section that several filters share, such as `(a)split`, `smpte(hd)bars` or `bass/low`."""
    group = re.fullmatch(r"(\w*)\(([\w|]+)\)(\w*)", title)
    names = [group[1] + part + group[3] for part in ("", *group[2].split("|"))] if group else title.split("/")
    return [name for name in names if name in OPTIONS]


def is_ffprobe_option(name):
    """Returns whether ffprobe's option is allowed as a switch or with one of some typical values."""
    for arguments in ([], ["in.mp4"], *([value, "in.mp4"] for value in ("1", "json", "mp4", "h264"))):
        try:
            compile_argv("ffprobe", [f"-{name}", *arguments], Listing(["in.mp4"]))
        except ArgvNotAllowed:
            continue
        return True
    return False


def verdicts(found):
    """Returns whether each name that a build lists is allowed or has a reason."""
    ffmpeg, known = found.ffmpeg, {}
    for name in own_options(ffmpeg):
        known[f"option {name}"] = name in RULES or name in refused.OPTIONS or name in INFORMATION | HELP
    for name in own_options(found.ffprobe):
        known[f"ffprobe option {name}"] = name in refused.OPTIONS or is_ffprobe_option(name)
    for option in library_options(ffmpeg):
        name, flags = option["name"], option["flags"][:2]
        # The options of the scaler and the resampler may have neither flag.
        for place in [place for place, flag in (("output", "E"), ("input", "D")) if flag in flags] or ["output"]:
            places = RULES[name].places if name in RULES else set()
            known[f"{place} option {name}"] = name in refused.OPTIONS or bool({place, "global"} & places)
    for title, options in sections(ffmpeg):
        for name in filters_of(title):
            for option in (option["name"] for option in options if "F" in option["flags"]):
                known[f"filter option {name}={option}"] = option in OPTIONS[name] | GENERIC
    for option, kind, allowed in (
        ("-encoders", "codec", ENCODERS),
        ("-decoders", "codec", DECODERS),
        ("-muxers", "muxer", MUXERS | MANY_FILES | {"tee"}),
        ("-demuxers", "demuxer", DEMUXERS | {"concat", "image2", "lavfi"}),
        ("-filters", "filter", OPTIONS),
    ):
        for name in listed(ffmpeg, option):
            known[f"{option} {name}"] = name in allowed or refused.reason_for(kind, name) is not None
    for name, codec in re.findall(r"^ \S{6} (\S+) .*\(codec (\w+)\)", printed(ffmpeg, "-encoders"), re.MULTILINE):
        if name in ENCODERS:
            known[f"codec name {codec}"] = codec in ENCODERS or codec in ENCODER_OF_CODEC
    for name in printed(ffmpeg, "-bsfs").split()[2:]:
        known[f"-bsfs {name}"] = name in BITSTREAM_FILTERS
    return known


def digest_of(found):
    """Identifies a build by the names that it lists."""
    names = own_options(found.ffmpeg) | own_options(found.ffprobe) | set(printed(found.ffmpeg, "-bsfs").split())
    names |= {f"{title} {option['name']}" for title, options in sections(found.ffmpeg) for option in options}
    for option in ("-encoders", "-decoders", "-muxers", "-demuxers", "-filters"):
        names |= listed(found.ffmpeg, option)
    return hashlib.sha256("\n".join(sorted(names)).encode()).hexdigest()[:12]


@pytest.mark.soak
@EACH
def test_everything_that_ffmpeg_lists_is_allowed_or_has_a_reason(found):
    known = verdicts(found)
    unknown = sorted(name for name, is_known in known.items() if not is_known)
    digest = digest_of(found)
    is_reviewed = digest in REVIEWED or os.environ.get("ROTA_DEV_REVIEW_FFMPEG")
    assert len(known) > 1000
    assert len(unknown) <= (0 if is_reviewed else UNKNOWN_SHARE_MAX * len(known)), f"{digest}: {', '.join(unknown)}"


@EACH
def test_no_text_option_is_allowed_as_if_it_were_a_number(found):
    """A text can be a path, so each such option needs a row of its own, even if a numeric option shares its name."""
    tables = (options_numeric.INPUT_OPTIONS, options_numeric.OUTPUT_OPTIONS, options_numeric.SHARED_OPTIONS)
    numeric = set(" ".join(tables).split()) - set(_ROWS.replace(":", "").split())
    options = library_options(found.ffmpeg)
    texts = {option["name"] for option in options if option["type"] in {"string", "binary", "dictionary"}}
    assert len(texts) > 20
    assert texts & numeric == set()


@EACH
def test_an_option_is_refused_for_its_position_only_if_ffmpeg_refuses_it(found, tmp_path):
    """Tries the options that all formats have. A review tries every option, which takes a minute."""
    common = {option["name"] for option in dict(sections(found.ffmpeg))["AVFormatContext"]}
    assert "flush_packets" in common
    source, accepted = ["-f", "lavfi", "-i", "testsrc=s=16x16:d=0.04[out0];sine=d=0.04[out1]"], []
    for name in RULES if os.environ.get("ROTA_DEV_REVIEW_FFMPEG") else common & RULES.keys():
        if (rule := RULES[name]).places in ({"input"}, {"output"}):
            option = [f"-{name}"] if rule.value == "bool" else [f"-{name}", "1"]
            misplaced = option + source if "output" in rule.places else source + option
            if run(found.ffmpeg, [*misplaced, "-f", "null", "-"], tmp_path).returncode == 0:
                accepted.append(name)
    assert accepted == []
    compiled = compile_argv("ffmpeg", ["-flush_packets", "1", *source, "-f", "null", "-"], Listing([]))
    assert run(found.ffmpeg, compiled.argv, tmp_path).returncode == 0
