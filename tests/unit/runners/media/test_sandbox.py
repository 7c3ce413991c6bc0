"""Deriving the files that a sandboxed program may read from its loader's listing."""

import pytest

from rota.runners.media.sandbox import Installation, installation_of

SYSTEM_LIBRARIES = """\
\tlinux-vdso.so.1 (0x00007ffc)
\tlibc.so.6 => /lib/x86_64-linux-gnu/libc.so.6 (0x00007f10)
\tlibgone.so.1 => not found
\t/lib64/ld-linux-x86-64.so.2 (0x00007f20)
"""
BUNDLED_LIBRARIES = """\
\tlibavutil.so.60 => /opt/my tools/bin/../lib/libavutil.so.60 (0x00007f30)
\tlibx264.so => /library/libx264.so (0x00007f40)
\t/opt/my tools/lib/ld.so (0x00007f50)
"""


@pytest.mark.parametrize("listing", ["", SYSTEM_LIBRARIES, "ffmpeg version 8.1\nconfiguration: --prefix=/opt\n"])
def test_a_program_with_only_system_libraries_needs_nothing_more(listing: str) -> None:
    assert installation_of("/opt/bin/ffmpeg", listing) == Installation("/opt/bin/ffmpeg")


def test_a_program_with_bundled_libraries_needs_them_its_fonts_and_its_loader() -> None:
    found = installation_of("/opt/my tools/bin/ffmpeg", SYSTEM_LIBRARIES + BUNDLED_LIBRARIES)
    assert found.reads == (
        "/opt/my tools/bin/../lib/libavutil.so.60",
        "/library/libx264.so",
        "/opt/my tools/etc/fonts",
        "/opt/my tools/fonts",
        "/opt/my tools/share/fonts",
        "/opt/my tools/share/fontconfig",
    )
    assert found.loaders == ("/opt/my tools/lib/ld.so",)
