"""An exit status of Windows falls into the same class as its counterpart on Linux."""

import pytest

from rota.runners.failures import OpFailure
from rota.runners.media.tool_faults import fault_of, is_crash
from rota.runners.media.windows_status import exit_code_of

INVALID_DATA = -0x41444E49


@pytest.mark.parametrize(("returned", "on_linux"), [(0, 0), (1, 1), (69, 69), (-22, 234), (INVALID_DATA, 183)])
def test_an_answer_of_ffmpeg_has_the_code_that_it_has_on_linux(returned, on_linux):
    code = exit_code_of("ffmpeg", returned & 0xFFFFFFFF)
    assert code == on_linux
    assert not is_crash(code) and fault_of("ffmpeg", code, b"Conversion failed!") is None


def test_no_error_number_reads_as_a_crash_or_a_fault_of_the_machine():
    for number in range(2, 256):
        code = exit_code_of("ffmpeg", -number & 0xFFFFFFFF)
        assert code != 0 and not is_crash(code) and fault_of("ffmpeg", code, b"Conversion failed!") is None


def test_no_failure_becomes_a_success():
    assert exit_code_of("ffmpeg", 0x100) == 1


@pytest.mark.parametrize(("status", "code"), [(0xC0000005, -11), (0xC0000409, -6), (3, -6), (0xC0000094, -8)])
def test_a_crash_has_the_code_of_its_signal(status, code):
    assert exit_code_of("ffmpeg", status) == code and is_crash(code)


@pytest.mark.parametrize(
    ("status", "code", "retryable", "words"),
    [
        (0xC0000135, "internal_error", True, "cannot be started here: one of its DLLs is missing"),
        (0xC000001D, "internal_error", True, "0xC000001D"),  # an instruction that this processor lacks
        (0xC000013A, "internal_error", True, "0xC000013A"),  # Ctrl-C
        (0x40010004, "internal_error", True, "0x40010004"),  # a shutdown
        (0xC0000017, "out_of_memory", False, "ran out of memory"),
    ],
)
def test_any_other_status_of_the_system_is_a_fault_of_the_machine(status, code, retryable, words):
    with pytest.raises(OpFailure) as raised:
        exit_code_of("ffmpeg", status)
    error = raised.value.error
    assert (error.code, error.retryable) == (code, retryable) and words in error.message
