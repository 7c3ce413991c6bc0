"""The frames that a runner sends to a container's supervisor, and the reports that it accepts."""

import pytest

from rota.runners.workspaces.cgroups import Counters
from rota.runners.workspaces.frames import ENVIRONMENT, Report, parse_report, run_frame, setup_frame
from rota.runners.workspaces.seccomp import seccomp_filter


def field(content):
    return len(content).to_bytes(4) + content


def test_a_run_frame_has_the_number_of_outputs_and_each_argument_with_its_length():
    assert run_frame(["é", "", "\udcff"], outputs=3) == b"R\0\0\0\x14\0\0\0\x013\0\0\0\2\xc3\xa9\0\0\0\0\0\0\0\1\xff"


@pytest.mark.parametrize("argv", [[], ["sh", "a\0b"]])
def test_a_command_that_no_program_could_receive_has_no_frame(argv):
    with pytest.raises(ValueError, match="empty or contains a NUL"):
        run_frame(argv, outputs=2)


@pytest.mark.parametrize(("process_limit", "text", "without_cgroups"), [(None, b"0", False), (64, b"64", True)])
def test_a_container_without_cgroups_gets_a_process_limit_and_a_stricter_filter(process_limit, text, without_cgroups):
    frame = setup_frame(process_limit)
    payload = frame[5:]
    assert frame == b"S" + field(payload)
    assert payload.startswith(field(seccomp_filter(without_cgroups=without_cgroups)) + field(text))
    assert payload.endswith(b"".join(field(variable.encode()) for variable in ENVIRONMENT))


@pytest.mark.parametrize(
    ("parts", "report"),
    [
        (["0", "0", "0", "0"], Report()),
        (["255", "2", "3", "1", "pids.events", "max 4\n"], Report(255, 2, 3, True, Counters(refused_forks=4))),
    ],
)
def test_a_report_has_four_numbers_and_the_counter_files(parts, report):
    assert parse_report("\0".join(parts).encode()) == report


@pytest.mark.parametrize(
    "parts",
    [
        "",
        "0 0 0",
        "x 0 0 0",
        "-1 0 0 0",
        "256 0 0 0",
        "0 -1 0 0",
        f"0 {2**32} 0 0",
        "0 0 -1 0",
        f"0 0 {2**32} 0",
        "0 0 0 0 name",
        "0 0 0 0 é a",
    ],
)
def test_a_malformed_report_is_rejected(parts):
    with pytest.raises(ValueError):
        parse_report(parts.replace(" ", "\0").encode())
