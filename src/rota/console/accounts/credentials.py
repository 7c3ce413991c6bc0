"""Normalises and checks names and passwords as people type them, and hashes random secrets for storage."""

import hashlib
import re
import unicodedata
from typing import Final

from rota.console.accounts.errors import AccountError
from rota.formats.typed_names import trimmed

NAME_LENGTH_MAX: Final = 254
"""The length of the longest e-mail address."""
LABEL_LENGTH_MAX: Final = 255
"""The limit for a tenant, a token's name and an OpenID Connect subject."""
PASSWORD_LENGTH_MIN: Final = 8
PASSWORD_LENGTH_MAX: Final = 1024
TOKEN_PREFIX: Final = "rota_"  # noqa: S105
"""Lets people, secret scanners and the console tell an API token from another system's."""
SUFFIX_LENGTH_MAX: Final = 40
"""The most characters of a tenant's name in the suffix of an account's name. A UUID fits."""

_NAME_PUNCTUATION: Final = frozenset("@.+-_' ")
_INVISIBLE: Final = dict.fromkeys(map(ord, "\ufeff\u200b"))
"""The byte order mark and the zero-width space, which come along with pasted text."""


def normal_name(typed: str) -> str:
    """Returns the form in which names are stored and compared: lower case, with single spaces between words."""
    # Anything this long is invalid anyway, and normalising it would take time.
    text = typed[: 4 * NAME_LENGTH_MAX].translate(_INVISIBLE)
    return " ".join(unicodedata.normalize("NFKC", unicodedata.normalize("NFKC", text).casefold()).split())


def is_name(name: str) -> bool:
    """Returns whether an account can have this normalised name."""
    return (
        len(name) <= NAME_LENGTH_MAX
        and name[:1].isalnum()
        and all(char in _NAME_PUNCTUATION or unicodedata.category(char)[0] in "LMN" for char in name)
    )


def lookup_name(typed: str) -> str | None:
    """Returns the name to search for, or None if no account can have it."""
    name = normal_name(typed)
    return name if is_name(name) else None


def checked_name(typed: str) -> str:
    """Returns the normalised name of a new account, or raises `AccountError`."""
    name = lookup_name(typed)
    if name is None:
        raise AccountError(
            f"Invalid name: use up to {NAME_LENGTH_MAX} letters, digits, spaces and @ . + - _ ', starting with a "
            "letter or a digit.",
            field="name",
        )
    return name


def suffix_of(tenant: str) -> str:
    """Returns the end of the names that a tenant's admins can give to accounts, such as `+acme`.

    All tenants log in on one page, so names are unique across them. Without a suffix that is the tenant's alone, a
    name that is taken would reveal another tenant's account.
    """
    if len(tenant) <= SUFFIX_LENGTH_MAX and re.fullmatch(r"[a-z0-9]+([._-][a-z0-9]+)*", tenant):
        return f"+{tenant}"
    words = "-".join(re.findall(r"[a-z0-9]+", tenant.lower()))
    return f"+{words[:SUFFIX_LENGTH_MAX]}--{digest(tenant).hex()[:8]}"


def check_suffix(name: str, tenant: str) -> None:
    """Raises `AccountError` unless a tenant's admin can give an account this normalised name."""
    suffix = suffix_of(tenant)
    if not name.endswith(suffix):
        raise AccountError(
            f"The name of a new account of your tenant must end with {suffix}. Use {name}{suffix}.", field="name"
        )


def checked_label(typed: str, *, field: str) -> str:
    """Returns a tenant, a token's name or a subject without surrounding spaces, or raises `AccountError`."""
    text = trimmed(typed.translate(_INVISIBLE))
    if not 0 < len(text) <= LABEL_LENGTH_MAX or any(unicodedata.category(char) in ("Cc", "Cs") for char in text):
        raise AccountError(f"Invalid {field}: use 1 to {LABEL_LENGTH_MAX} characters, on one line.", field=field)
    if field == "tenant" and text != typed:
        # Removing them would grant access to another tenant.
        raise AccountError(f"Invalid tenant {typed!r}: it has surrounding spaces or invisible characters.", field=field)
    return text


def normal_password(typed: str) -> str:
    """Returns the form of a password that is hashed. Case and inner spaces count, but surrounding spaces do not."""
    return unicodedata.normalize("NFKC", typed[: 4 * PASSWORD_LENGTH_MAX].translate(_INVISIBLE)).strip()


def check_new_password(typed: str, *, name: str) -> None:
    """Raises `AccountError` if the account `name` may not have this password."""
    password = normal_password(typed)
    if len(password) < PASSWORD_LENGTH_MIN:
        problem = f"is too short: use at least {PASSWORD_LENGTH_MIN} characters"
    elif max(len(password), len(typed.strip())) > PASSWORD_LENGTH_MAX:
        problem = f"is too long: use at most {PASSWORD_LENGTH_MAX:,} characters"
    elif any(unicodedata.category(char) in ("Cc", "Cs") for char in password):
        problem = "contains a line break, a control character or invalid UTF-8, which a login form cannot send"
    elif normal_name(password) == name:
        problem = "is the same as the account's name: choose another"
    else:
        return
    raise AccountError(f"The password {problem}.", field="password")


def api_token(authorization: str) -> str | None:
    """Returns the API token in an Authorization header. A gateway's own credentials there are ignored."""
    scheme, _, token = authorization.strip().partition(" ")
    return token.strip() if scheme.lower() == "bearer" and token.strip().startswith(TOKEN_PREFIX) else None


def digest(text: str) -> bytes:
    """Returns the SHA-256 hash under which a random secret, or the name of a failed login, is stored."""
    return hashlib.sha256(text.encode(errors="surrogatepass")).digest()
