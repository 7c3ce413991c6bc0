"""Where the files of an assembled image go, and how the image is recognised."""

from rota.runners.workspaces.image import layout


def test_bundled_libraries_stay_beside_their_program_and_the_others_are_shared():
    found, missing = layout.libraries_in(
        "\tlinux-vdso.so.1 (0x00007ffd)\n"
        "\tlibz.so.1 => /my env/bin/../lib/./libz.so.1 (0x00007f01)\n"
        "\tlibgone.so.2 => not found\n"
        "\tlibc.so.6 => /lib/x86_64-linux-gnu/libc.so.6 (0x00007f02)\n"
        "\t/lib64/ld-linux-x86-64.so.2 (0x00007f03)\n"
    )
    places = [
        layout.library_place(*item, program="/my env/bin/node", placed="/opt/node/bin/node") for item in found.items()
    ]
    assert places == ["/opt/node/lib/libz.so.1", "/usr/lib/libc.so.6", "/usr/lib/ld-linux-x86-64.so.2"]
    assert missing == ["libgone.so.2"]
