"""The names that multi-file muxers derive from their output name."""

from rota.errors import ArgvNotAllowed
from rota.runners.argv import Listing, compile_argv
from tests.unit.runners.argv.commands import compiled


def test_append_list_requires_a_playlist_that_names_only_files_below_it() -> None:
    def is_allowed(text: str) -> bool:
        session = Listing(["in.mp4"], {"h/o.m3u8": "#EXTM3U\n#EXTINF:2,\n" + text}, {"h/away": "/etc"})
        try:
            compile_argv("ffmpeg", ["-i", "in.mp4", "-hls_flags", "+append_list", "h/o.m3u8"], session)
        except ArgvNotAllowed:
            return False
        return True

    assert is_allowed("s0.ts\n#EXTINF:2,\ns1.ts\n")
    assert is_allowed("a/s0.ts\r\n")
    for text in ("../x.ts", "/etc/x.ts", "away/x.ts", "s0.ts\r../x.ts", "s0.ts\0/x.ts", "http://h/x.ts"):
        assert not is_allowed(text + "\n"), text
    assert "append_list" in " ".join(compiled("-hls_flags", "append_list", "new.m3u8"))
