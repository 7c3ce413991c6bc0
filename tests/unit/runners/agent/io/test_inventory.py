"""A runner has the standard fonts only if ffmpeg has loaded each of their files."""

import pytest

from rota.runners.agent.io.inventory import names_all_fonts

FILES = ("DejaVuSans.ttf", "DejaVuSerif.ttf", "DejaVuSansMono.ttf")


def log_of(folder, files):
    return "".join(f'[Parsed_drawtext_0] Using "{folder}{file}"\n' for file in files).encode()


@pytest.mark.parametrize("folder", ["/usr/share/fonts/truetype/dejavu/", "C:/WINDOWS/fonts\\"])
def test_all_three_files_must_be_loaded(folder):
    assert names_all_fonts(log_of(folder, FILES))
    assert not names_all_fonts(log_of(folder, (*FILES[:2], "arial.ttf")))
    assert not names_all_fonts(log_of(f"{folder}Not", FILES))
