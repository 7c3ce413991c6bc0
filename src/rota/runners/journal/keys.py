"""The object keys of a journal."""

import re
from dataclasses import dataclass
from typing import Final
from urllib.parse import quote, unquote

from rota.errors import SettingsError

MARKERS: Final = "workspace-journals/"
"""The prefix of the markers, through which a sweep finds journals without listing the projects."""
ID_BYTES_MAX: Final = 450
"""The longest encoded ID. Two of them and the fixed parts fit into a key of 1,024 bytes."""

_SPECIAL: Final = re.compile(r"[%/\\\x00-\x1f\x7f-\x9f]|^\.(?=\.?\Z)")
_SURROGATE: Final = re.compile("[\ud800-\udfff]")
_NAME: Final = re.compile(r"([0-9]{8})\.(?:json|bin)")


@dataclass(frozen=True, slots=True)
class JournalKeys:
    """The keys of one execution's journal.

    Raises:
        SettingsError: An ID is empty, too long or not text.
    """

    project: str
    execution: str

    def __post_init__(self) -> None:
        _check_id("project", self.project)
        _check_id("execution_id", self.execution)

    @classmethod
    def of_marker(cls, key: str) -> JournalKeys | None:
        """Returns the journal that has this marker key, or `None` if it is not such a key."""
        project, _, execution = key.removeprefix(MARKERS).partition("/")
        try:
            keys = cls(unquote(project), unquote(execution))
        except SettingsError:
            return None
        return keys if keys.marker == key else None

    @property
    def prefix(self) -> str:
        """The prefix of all entries and blobs."""
        return f"projects/{_segment(self.project)}/agentFiles/sandbox-journal/{_segment(self.execution)}/"

    @property
    def marker(self) -> str:
        """The key of the marker."""
        return f"{MARKERS}{_segment(self.project)}/{_segment(self.execution)}"

    def entry(self, sequence: int) -> str:
        """Returns the key of an entry."""
        return f"{self.prefix}{sequence:08d}.json"

    def blob(self, sequence: int) -> str:
        """Returns the key of the content of a write."""
        return f"{self.prefix}{sequence:08d}.bin"

    def finished(self, owner_id: str) -> str:
        """Returns the key of the empty object which shows that an owner of commands has succeeded."""
        return f"{self.prefix}{_segment(owner_id)}.done"

    def sequence_of(self, key: str) -> int | None:
        """Returns the sequence number of one of this journal's entries or blobs, or `None` for any other key."""
        found = _NAME.fullmatch(key.removeprefix(self.prefix))
        return int(found[1]) if found else None


def _segment(text: str) -> str:
    """Percent-encodes only what would make the text more or less than one segment. Different texts stay different."""
    return _SPECIAL.sub(lambda found: quote(found[0], safe="").replace(".", "%2E"), text)


def _check_id(name: str, value: object) -> None:
    if not isinstance(value, str) or _SURROGATE.search(value) or not 0 < len(_segment(value).encode()) <= ID_BYTES_MAX:
        raise SettingsError(f"Invalid {name} {value!r:.80} for a workspace: use a text of 1 to {ID_BYTES_MAX} bytes.")
