"""Checks the gate's tables against the installed ffmpegs."""

import re
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from rota.runners.argv.filters import _ALIASES, OPTIONS, ROLES
from rota.runners.argv.tables.options import ON_BY_DEFAULT, RULES
from tests.runners.sessions import features_of, found_tools

TOOLS = found_tools()
pytestmark = [pytest.mark.ci, pytest.mark.skipif(not TOOLS, reason="no ffmpeg is here; `./dev test` installs one")]

NO_FILES = {("drawtext", "fontsize"), ("ssim360", "heatmap_str"), ("showcqt", "fontcolor")}
"""String options whose help mentions files or fonts, but that do not name a file."""

_FILE_WORDS = re.compile(r"file|path|url\b|director|folder|model|\bfont\b|command|plugin|librar", re.IGNORECASE)


@pytest.mark.parametrize("ffmpeg", [found.ffmpeg for found in TOOLS], ids=[found.name for found in TOOLS])
def test_every_string_option_that_mentions_files_has_a_role(ffmpeg: Path) -> None:
    """Catches a file option from a newer ffmpeg that was added to the tables without an entry in `ROLES`."""
    text = subprocess.run([ffmpeg, "-hide_banner", "-h", "full"], capture_output=True, check=True).stdout.decode(
        errors="replace"
    )
    sections = dict(re.findall(r"^(\S[^\n]*) AVOptions:\n(.*?)\n\n", text, flags=re.MULTILINE | re.DOTALL))
    checked = 0
    for name in sorted(set(OPTIONS) & features_of(ffmpeg)):
        for option, description in re.findall(
            r"^ +-?(\S+) +<(?:string|binary|dictionary)> +\S+ ?(.*)$", sections.get(name, ""), re.MULTILINE
        ):
            checked += 1
            if (
                option not in OPTIONS[name]
                or (name, option) in NO_FILES
                or not _FILE_WORDS.search(f"{option} {description}")
            ):
                continue
            assert _ALIASES.get(name, {}).get(option, option) in ROLES.get(name, {}), f"{name}={option}: {description}"
    assert checked > 50


# Static builds start in milliseconds; Debian's takes ten times as long, for each of 140 options.
QUICK = [ffmpeg for _, ffmpeg, _ in TOOLS if ffmpeg.parent != Path("/usr/bin")] or [ffmpeg for _, ffmpeg, _ in TOOLS]


@pytest.mark.soak
@pytest.mark.parametrize("ffmpeg", QUICK, ids=str)
def test_the_gate_and_ffmpeg_agree_on_which_options_take_a_value(ffmpeg: Path) -> None:
    """If they disagreed, ffmpeg could take an option's value for an output that was never validated or pinned."""

    def output_of(*arguments: str) -> str:
        done = subprocess.run(
            [ffmpeg, "-hide_banner", *arguments], stdin=subprocess.DEVNULL, capture_output=True, check=False
        )
        return (done.stdout + done.stderr).decode(errors="replace")

    # Check only ffmpeg's own options. Codec and format options always take a value.
    own = set(re.findall(r"^-([a-z]\w*)", output_of("-h", "full").partition("AVOptions:")[0], re.MULTILINE))
    checked = sorted(own & RULES.keys() - ON_BY_DEFAULT)
    with ThreadPoolExecutor(4) as pool:
        takes = list(pool.map(lambda name: "Missing argument" in output_of(f"-{name}"), checked))
    assert [name for name, value in zip(checked, takes, strict=True) if value != (RULES[name].value != "bool")] == []
    assert len(checked) > 80
