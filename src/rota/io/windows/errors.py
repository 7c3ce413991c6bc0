"""Makes the calls of pywin32 fail like those of the standard library."""

import contextlib
import sys
from collections.abc import Iterator

assert sys.platform == "win32"

import pywintypes


@contextlib.contextmanager
def as_os_error() -> Iterator[None]:
    """Raises an error of the Windows API as the `OSError` that Python has for its code."""
    try:
        yield
    except pywintypes.error as error:
        raise OSError(0, error.strerror.rstrip("."), None, error.winerror) from None
