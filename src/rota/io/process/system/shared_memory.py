"""Creates memory that unrelated processes can map."""

import os
import tempfile


def create(name: str, size: int) -> int:
    """Returns the file descriptor of `size` zeroed bytes. The caller closes it."""
    if hasattr(os, "memfd_create"):
        descriptor = os.memfd_create(name)
    else:
        with tempfile.TemporaryFile() as file:
            descriptor = os.dup(file.fileno())
    os.truncate(descriptor, size)
    return descriptor
