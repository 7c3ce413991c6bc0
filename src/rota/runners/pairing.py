"""The format and hashing of pairing codes and pool secrets.

A pairing code is meant to be read aloud and typed, so it avoids characters that look alike. Its first part, the
selector, only finds the database row. The rest is the secret, which is stored as a hash. A code allows only a few
attempts, so it cannot be brute-forced.
"""

import hashlib
import re
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from rota.errors import PairingError
from rota.formats.typed_names import is_blank

LETTERS: Final = "ABCDEFGHJKMNPQRSTVWXYZ23456789"
"""30 letters and digits, without I, L, O, U, 0 and 1."""
SELECTOR_LENGTH: Final = 4
SECRET_LENGTH: Final = 8
"""With 30^8 secrets and 5 attempts, the chance of guessing a code is one in 130 billion."""
CODE_PATTERN: Final = r"^[\s\-–—]*([A-HJKMNP-TV-Za-hjkmnp-tv-z2-9][\s\-–—]*){12}$"
"""The input that `read_code` accepts, for the OpenAPI document."""
ATTEMPTS_MAX: Final = 5
VALID_S: Final = 600.0
"""The default lifetime of a code."""
VALID_S_MAX: Final = 86_400.0
"""The longest lifetime of a code. The longer a code exists, the more likely it is to leak."""
OVERLAP_S: Final = 86_400.0
"""How long the previous key or secret stays valid after a rotation. A day is enough to update every machine."""
OVERLAP_S_MAX: Final = 7 * 86_400
NAME_MAX: Final = 200
"""The most characters in an organisation's id or a device's name."""
CREDENTIAL_PREFIX: Final = "rpool_"


@dataclass(frozen=True, slots=True)
class Code:
    """A pairing code. `selector` identifies it and `secret` authenticates it."""

    selector: str
    secret: str

    def __str__(self) -> str:
        return f"{self.selector}-{self.secret[:4]}-{self.secret[4:]}"

    def __repr__(self) -> str:
        return f"Code({self.selector}-…)"

    @property
    def hash(self) -> bytes:
        """The digest that is stored in the database."""
        return hashlib.sha256(f"rota-pairing-v1|{self.selector}|{self.secret}".encode()).digest()


def new_code(choice: Callable[[str], str]) -> Code:
    """Generates a random code. Pass `secrets.choice` as `choice`."""
    drawn = "".join(choice(LETTERS) for _ in range(SELECTOR_LENGTH + SECRET_LENGTH))
    return Code(drawn[:SELECTOR_LENGTH], drawn[SELECTOR_LENGTH:])


def check_name(what: str, text: str) -> None:
    """Rejects an unusable name, such as the empty string from an unset shell variable.

    Raises:
        PairingError: With code `bad_name`.
    """
    if is_blank(text) or len(text) > NAME_MAX or not text.isprintable():
        raise PairingError(f"Invalid {what} {text[:50]!r}: use 1 to {NAME_MAX} printable characters.", code="bad_name")


def read_code(text: str) -> Code:
    """Parses a typed code, ignoring case, whitespace and dashes.

    Raises:
        PairingError: The text is not in the format of a code.
    """
    letters = re.sub(r"[\s\-–—]", "", text[:100]).upper()
    if len(letters) != SELECTOR_LENGTH + SECRET_LENGTH or not set(letters) <= set(LETTERS):
        raise PairingError("This is not a pairing code. A code looks like ABCD-EFGH-JKMN.", code="invalid_code")
    return Code(letters[:SELECTOR_LENGTH], letters[SELECTOR_LENGTH:])


def new_credential(token: str) -> str:
    """Builds a pool secret from `token`, which should come from `secrets.token_urlsafe(32)`."""
    return CREDENTIAL_PREFIX + token


PAIRING_ERRORS: Final = {
    "wrong": "This pairing code is wrong. Check it, or ask for a new one (rota runner code).",
    "used": "This pairing code was used already. Ask for a new one (rota runner code).",
    "expired": "This pairing code is too old. Ask for a new one (rota runner code).",
    "locked": "This pairing code was tried too often. Ask for a new one (rota runner code).",
}
