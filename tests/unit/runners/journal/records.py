"""Builds the entries and changes of small journals."""

from rota.runners.journal.changes import Stored
from rota.runners.journal.entries import WHOLE_WORKSPACE, Entry


def entry(sequence, path=WHOLE_WORKSPACE, kind="write", **more):
    return Entry(sequence=sequence, path=path, kind=kind, recorded_at="2027-01-01T00:00:00Z", **more)


def change(path, kind="file", **more):
    return Stored(path.encode(), kind, **more)
