"""On Windows, the gate refuses a name that could mean another file or a device, and nothing else."""

import pytest

from rota.errors import ArgvNotAllowed
from rota.runners.argv import compile_argv
from rota.runners.argv.files import Listing

HLS = "-i in.mp4 -map 0:a -map 0:a -f hls -var_stream_map"


def compiled(command, files, **options):
    argv = [word.replace("+", " ") for word in command.split()]
    return compile_argv("ffmpeg", argv, Listing(["in.mp4", *files]), **options)


@pytest.mark.parametrize(
    ("command", "files", "reason"),
    [
        ("-i in.mp4 Out.mp4", ["out.mp4"], "same name as 'out.mp4'"),
        ("-i in.mp4 Ü.mp4", ["ü.mp4"], "same name"),
        ("-i in.mp4 a.mp4 A.mp4", [], "same name as 'a.mp4'"),
        ("-i in.mp4 Films/b.mp4", ["films/a.mp4"], "same name as 'films'"),
        ("-i in.mp4 x/a.mp4 X/b.mp4", [], "same name as 'x'"),
        ("-i in.mp4 f%03d.png", ["F017.png"], "another case"),
        ("-i in.mp4 f%03d.png F017.png", [], "another case"),
        ("-i in.mp4 -f hls out.m3u8", ["Out7.ts"], "another case"),
        ("-i f%d.png out.mp4", ["f1.png", "F2.png"], "another case"),
        ("-i in.mp4 LONGNA~1.MP4", [], "short name"),
        ("-i in.mp4 LONGNA~1/a.mp4", [], "short name"),
        ("-i in.mp4 LONGNA~%d.PNG", [], "short name"),
        ("-i LONGNA~%d.png out.mp4", ["LONGNA~0.png"], "short name"),
        ("-i in.mp4 com%d.png", [], "device"),
        ("-i lpt%d.png out.mp4", [], "device"),
        ("-i in.mp4 -f dash -init_seg_name com$RepresentationID$.m4s out.mpd", [], "device"),
        (f"{HLS} a:0,name:main+a:1,name:aux %v.m3u8", [], "device"),
        (f"{HLS} a:0,name:main+a:1,name:nul %v/out.m3u8", [], "device"),
        (f"{HLS} a:0,name:hd+a:1,name:HD %v/out.m3u8", [], "same name"),
        ("-i in.mp4 why?.mp4", [], "cannot contain"),
    ],
)
def test_a_name_that_windows_would_confuse_is_refused_only_there(command, files, reason):
    compiled(command, files)
    with pytest.raises(ArgvNotAllowed, match=reason):
        compiled(command, files, windows_names=True)


@pytest.mark.parametrize(
    ("command", "files"),
    [
        ("-i in.mp4 Out.mp4", ["Out.mp4"]),
        ("-i in.mp4 Straße.mp4 Strasse.mp4", []),
        ("-i CLIP~1.MP4 out.mp4", ["CLIP~1.MP4"]),
        ("-i in.mp4 holiday~2024.mp4", []),
        ("-i Frames/F%03d.png out.mp4", ["Frames/F001.png", "Frames/F002.png"]),
        ("-i in.mp4 f%03d.png", ["f001.png"]),
        ("-i in.mp4 -f dash out.mpd", []),
        (f"{HLS} a:0,name:main+a:1,name:aux sound_%v/Out.m3u8", ["sound_main/Out.m3u8"]),
    ],
)
def test_other_names_compile_as_on_linux(command, files):
    assert compiled(command, files, windows_names=True) == compiled(command, files)
