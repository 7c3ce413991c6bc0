"""The rules for reparse points, access control lists and line ends."""

import os
import stat

import pytest

from rota.formats.windows import UnixLines, is_private_acl, with_links

USER = "S-1-5-21-1-2-3-1001"
SYSTEM, ADMINISTRATORS, USERS, EVERYONE = "S-1-5-18", "S-1-5-32-544", "S-1-5-32-545", "S-1-1-0"


class Status(tuple):
    """The parts of a status on Windows. Python cannot build a real one on other systems."""

    st_mtime_ns = 17

    def __new__(cls, mode, attributes):
        status = super().__new__(cls, (mode, 5, 6, 1, 0, 0, 99, 0, 0, 0))
        status.st_mode, status.st_file_attributes = mode, attributes
        return status


@pytest.mark.parametrize("mode", [stat.S_IFDIR, stat.S_IFREG, stat.S_IFLNK], ids=["junction", "placeholder", "link"])
def test_every_reparse_point_is_a_link(mode):
    status = with_links(Status(mode | 0o777, stat.FILE_ATTRIBUTE_REPARSE_POINT | stat.FILE_ATTRIBUTE_ARCHIVE))
    assert isinstance(status, os.stat_result) and stat.S_ISLNK(status.st_mode)
    assert (status.st_ino, status.st_size, status.st_mtime_ns) == (5, 99, 17)


@pytest.mark.parametrize("attributes", [stat.FILE_ATTRIBUTE_DIRECTORY, stat.FILE_ATTRIBUTE_COMPRESSED])
def test_another_status_is_kept(attributes):
    status = Status(stat.S_IFDIR, attributes)
    assert with_links(status) is status


@pytest.mark.parametrize("accounts", [[USER], [USER, SYSTEM, ADMINISTRATORS], [ADMINISTRATORS, "S-1-3-4"]])
def test_a_file_is_private_although_the_administrators_can_read_it(accounts):
    assert is_private_acl(accounts, user=USER)


@pytest.mark.parametrize("other", [USERS, EVERYONE, "S-1-5-11", "S-1-5-21-1-2-3-1002"])
def test_any_other_account_exposes_it(other):
    assert not is_private_acl([USER, other], user=USER)


@pytest.mark.parametrize("cut", range(12))
def test_text_mode_is_undone_exactly_wherever_a_chunk_ends(cut):
    printed, received = b"a\nb\r\n\rc\r\r", bytearray()
    written, lines = printed.replace(b"\n", b"\r\n"), UnixLines(received.extend)
    lines.write(written[:cut])
    lines.write(written[cut:])
    lines.flush()
    assert received == printed
