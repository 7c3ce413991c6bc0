"""Parsing and validating exec.toml."""

import pytest

from rota.errors import SettingsError
from rota.slots.server.config import read_exec_config

COMPLETE = """
[server]
listen = "[::1]:9000"
token = "secret"
scratch = "/scratch"
state = "/state"
drain_s = 5
frame_bytes_max = "2 MiB"
fast_reserve = false
floor = 5
fair_by = "tenant"
weight_max = 3
weights = { gold = 3 }
pipe_hosts = ["10.0.0.7"]

[waitgroups.video]
processes = 2

[services.transcode]
command = ["ffmpeg", "-i", "pipe:0", "-vf", "scale=-2:{height}", "-f", "mp4", "pipe:1"]
args = { height = "int 144..2160" }
waitgroup = "video"
timeout_s = 3600
stall_s = 60
memory_max = "1 GiB"
stdout_max = 1000
grace_s = 1
"""
MINIMAL = '[services.x]\ncommand = ["true"]\n'


def test_a_complete_file_is_parsed() -> None:
    config = read_exec_config(COMPLETE)
    assert (config.server.host, config.server.port) == ("::1", 9000)
    assert config.server.frame_bytes_max == 2 * 1024 * 1024
    assert config.server.weights == {"gold": 3}
    assert config.server.pipe_hosts == ("10.0.0.7",)
    assert config.waitgroups["video"].processes == 2
    limits = config.services["transcode"].limits
    assert (limits.timeout_s, limits.stall_s, limits.memory_bytes_max, limits.stdout_bytes_max, limits.grace_s) == (
        3600,
        60,
        1024**3,
        1000,
        1,
    )


def test_the_default_waitgroup_has_a_slot_per_cpu() -> None:
    config = read_exec_config(MINIMAL, cpus=6)
    assert {name: group.processes for name, group in config.waitgroups.items()} == {"default": 6}
    assert config.services["x"].waitgroup == "default"


def test_a_limit_is_switched_off_by_false() -> None:
    assert read_exec_config(MINIMAL + "stall_s = false\n").services["x"].limits.stall_s is None


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("[services.x\n", "not valid TOML"),
        ("", "services: no service is declared"),
        ("servces = 1\n" + MINIMAL, "servces: unknown setting; did you mean services"),
        (MINIMAL + "comand = 1\n", r"services\.x\.comand: unknown setting; did you mean command"),
        (MINIMAL + "timeout = 5\n", "did you mean timeout_s"),
        ("[server]\nport = 5\n" + MINIMAL, r"server\.port: unknown setting"),
        ('[server]\nlisten = "here"\n' + MINIMAL, r"server\.listen: use an address and a port"),
        ('[server]\ntls_cert = "x"\n' + MINIMAL, "tls_cert and tls_key belong together"),
        ("[server]\ndrain_s = -1\n" + MINIMAL, r"server\.drain_s: use seconds from 0"),
        ("[server]\nfast_reserve = 2\n" + MINIMAL, r"server\.fast_reserve: use true or false"),
        ("[server.weights]\na = 0\n" + MINIMAL, r"server\.weights\.a: use a whole number"),
        ('[server]\ntoken = "p\u00e4ss"\n' + MINIMAL, r"server\.token: use printable ASCII"),
        ('[server]\nlisten = "127.0.0.1:\u00b2"\n' + MINIMAL, r"server\.listen: use an address and a port"),
        (
            MINIMAL + 'waitgroup = "video"\n',
            r"services\.x\.waitgroup: there is no waitgroup 'video': use one of default",
        ),
        ("[waitgroups.a]\nprocesses = 1\n" + MINIMAL, "there is no waitgroup 'default': use one of a"),
        ("[waitgroups.a]\n" + MINIMAL, r"waitgroups\.a\.processes: set how many"),
        ("[waitgroups.a]\nprocesses = 0\n" + MINIMAL, r"waitgroups\.a\.processes: use a whole number from 1"),
        ("[services.x]\n", r"services\.x\.command: name the program"),
        ('[services.x]\ncommand = "true"\n', r"services\.x\.command: expected a list"),
        ('[services.x]\ncommand = [""]\n', "the program has no name"),
        ('[services."a b"]\ncommand = ["x"]\n', "a name is up to 64 letters"),
        ('[services.x]\ncommand = ["{p}"]\nargs = {p = "word"}\n', "the program itself cannot be a placeholder"),
        ('[services.x]\ncommand = ["a", "{h}"]\n', r"services\.x\.command: \{h\} has no type"),
        ('[services.x]\ncommand = ["a", "{h:5}"]\n', "an invalid placeholder"),
        ('[services.x]\ncommand = ["a"]\nargs = { h = "int" }\n', r"services\.x\.args\.h: the command does not use"),
        (
            '[services.x]\ncommand = ["a", "{h}"]\nargs = { h = "colour" }\n',
            r"services\.x\.args\.h: 'colour' is not an argument type",
        ),
        ('[services.x]\ncommand = ["a", "-{*}"]\nargs = { "*" = "word" }\n', "as a word of its own"),
        ('[services.x]\ncommand = ["a", "{*}"]\n', r'args = \{ "\*" = "word" \}'),
        (MINIMAL + "env = { A = 5 }\n", r"services\.x\.env\.A: expected text"),
        (MINIMAL + 'env = { A = "{h}" }\n', r"services\.x\.env\.A: only \{scratch\}"),
        (MINIMAL + 'env = { "A-B" = "x" }\n', r"services\.x\.env\.A-B: a variable's name"),
        (MINIMAL + 'memory_max = "5 bananas"\n', r"services\.x\.memory_max: use a size in bytes"),
        (MINIMAL + "memory_max = 5\n", r"services\.x\.memory_max: use a size in bytes"),
        ("services = 5\n", "services: expected a table"),
    ],
)
def test_an_error_names_its_location(text: str, message: str) -> None:
    with pytest.raises(SettingsError, match=message) as raised:
        read_exec_config(text, source="my.toml")
    assert str(raised.value).startswith("my.toml")
