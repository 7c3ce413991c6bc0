"""Hands certificate and key files to OpenSSL, however an editor saved them."""

import contextlib
import os
import ssl
import tempfile
from collections.abc import Iterator

from rota.errors import SettingsError
from rota.formats.textfiles import TextFileError, decode, read_bytes


@contextlib.contextmanager
def pem_file(path: str) -> Iterator[str]:
    """Yields the name of a file that has the same PEM blocks as `path` and that OpenSSL can read.

    That is `path` itself if it needs no clean-up. Otherwise it is a temporary copy with mode 0600, because `ssl` loads
    keys only from files.

    Raises:
        TextFileError: The file cannot be read.
        OSError: The copy cannot be written.
    """
    path = os.path.expanduser(path)
    data = read_bytes(path)
    plain = "\n".join(line.strip() for line in decode(data, errors="replace").split("\n")).encode()
    if plain == data.replace(b"\r\n", b"\n") and os.path.isfile(path):
        yield path
        return
    with contextlib.ExitStack() as stack:
        try:
            copy = stack.enter_context(tempfile.NamedTemporaryFile(prefix="rota-", suffix=".pem", buffering=0))
        except FileNotFoundError:
            # No temporary folder is writable. OpenSSL itself tolerates some of the differences.
            yield path
        else:
            copy.write(plain)
            yield copy.name


@contextlib.contextmanager
def ca_file(path: str, *, setting: str) -> Iterator[str]:
    """Like `pem_file`, for a block that loads the certificates or revocation lists named by a setting.

    Raises:
        SettingsError: The file cannot be read, or the block fails to load it. The message names the setting.
    """
    try:
        with pem_file(path) as name:
            yield name
    except (OSError, TextFileError) as error:
        reason = "it contains no valid PEM certificate" if isinstance(error, ssl.SSLError) else error
        raise SettingsError(
            f"{setting} = {path!r} cannot be used: {reason}. Give a file of PEM certificates."
        ) from None
