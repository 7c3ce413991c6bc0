"""Where the files of an assembled image go, and how the image is recognised."""

import json

import pytest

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


@pytest.mark.parametrize(
    ("name", "library", "place"),
    [
        ("libz.so", "/env/bin/libz.so", "/opt/node/bin/libz.so"),
        ("libz.so", "/env/binaries/libz.so.1.3", "/usr/lib/libz.so"),
        ("/nix/store/lib/ld.so", "/nix/store/lib/ld.so", "/nix/store/lib/ld.so"),
    ],
)
def test_a_library_is_placed_where_its_program_searches_for_it(name, library, place):
    assert layout.library_place(name, library, program="/env/bin/node", placed="/opt/node/bin/node") == place


def test_a_static_program_has_no_libraries():
    assert layout.libraries_in("\tstatically linked\n/usr/bin/node: warning\n") == ({}, [])


@pytest.mark.parametrize(("machine", "architecture"), [("x86_64", "amd64"), ("aarch64", "arm64"), ("s390x", "s390x")])
def test_the_configuration_names_the_layer_and_the_architecture(machine, architecture):
    config = json.loads(layout.image_config("abc", machine))
    assert (config["architecture"], config["rootfs"]["diff_ids"]) == (architecture, ["sha256:abc"])


@pytest.mark.parametrize("config", [b"[]", b"{}", b'{"config": {"Labels": null}}', b'{"config": {"Labels": {}}}'])
def test_an_image_without_the_title_label_is_not_a_runtime_image(config):
    assert not layout.is_runtime_image(config)
