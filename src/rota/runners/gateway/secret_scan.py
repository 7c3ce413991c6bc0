"""Detects credentials in the data that an engine wants to send to a runner.

Runners are untrusted, so they must never receive a provider's key, a database URL or a platform token. A request with a
credential is refused, not redacted, because a redacted spec or argv would do something other than was asked. The only
secret that an op may carry is a presigned URL for one object, in the field meant for it.

Detection is by pattern, and needs a value: titles and captions may mention credentials. A disguised credential passes,
and remains the engine's responsibility.
"""

import base64
import binascii
import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

OWN_LENGTH_MIN: Final = 12
"""The gateway's own secrets are only searched for from this length on. Shorter ones would match ordinary words."""
NEAR: Final = 16_384
"""How many characters on either side of a marker are searched for the full pattern."""
NEAR_MAX: Final = 32
"""With more markers than this, searching the whole text is cheaper than searching around each."""
URL_FIELDS: Final = frozenset({"url", "putUrl"})
"""The fields in which `stage`, `publish`, `render` and the manifest of `hydrate` carry a presigned URL."""
FILE_CONTENT: Final = "args.content"
"""Where `writeFile` carries a file. Source code names credentials all the time, so only long literals count there."""
_SESSION_TOKEN: Final = re.compile(r"(?<=[?&])X-Amz-Security-Token=[\w.~%+/=-]+", re.ASCII | re.IGNORECASE)
"""A URL that was signed with temporary credentials must contain their session token, which is useless without their
secret key. Some stores issue it as a JSON web token.
"""


@dataclass(frozen=True, slots=True)
class CredentialPattern:
    """The pattern of one type of credential.

    Attributes:
        what: A description for the error message.
        markers: Substrings of which every match contains at least one. They are a cheap first filter.
        pattern: The full regular expression.
        file_pattern: The same for the content of a file.
        any_case: Whether the markers are matched against the lower-cased text.
        in_urls: Whether to search presigned URLs too, whose query string is a credential by design.
    """

    what: str
    markers: tuple[str, ...]
    pattern: re.Pattern[str]
    file_pattern: re.Pattern[str]
    any_case: bool = False
    in_urls: bool = False

    def may_be_in(self, text: str, lowered: str) -> bool:
        """Returns whether the text contains one of the markers."""
        haystack = lowered if self.any_case else text
        return any(marker in haystack for marker in self.markers)

    def is_in(self, text: str, lowered: str, *, file: bool) -> bool:
        """Returns whether the text matches. If there are few markers, only their surroundings are searched."""
        pattern = self.file_pattern if file else self.pattern
        haystack = lowered if self.any_case else text
        if len(haystack) != len(text):  # lower-casing expanded a letter, so the offsets differ
            return pattern.search(text) is not None
        offsets: list[int] = []
        for marker in self.markers:
            at = haystack.find(marker)
            while at >= 0:
                offsets.append(at)
                if len(offsets) > NEAR_MAX:
                    return pattern.search(text) is not None
                at = haystack.find(marker, at + 1)
        return any(pattern.search(text, max(0, at - NEAR), at + NEAR) is not None for at in offsets)


def _pattern(
    what: str,
    pattern: str,
    *,
    markers: Sequence[str],
    in_files: str = "",
    any_case: bool = False,
    in_urls: bool = False,
) -> CredentialPattern:
    flags = re.ASCII | re.IGNORECASE if any_case else re.ASCII
    patterns = re.compile(pattern, flags), re.compile(in_files or pattern, flags)
    return CredentialPattern(what, tuple(markers), *patterns, any_case, in_urls)


_VALUE: Final = r"(?=[\w+/.~-]{0,100}\d)[\w+/.~-]{12}"
"""A literal that is long and has a digit, unlike a word or a placeholder such as YOUR_API_KEY_HERE."""
_NOT_WORDS: Final = r"(?=[\w+/.~-]{0,100}?(?-i:\d[A-Za-z]|[A-Za-z]\d|\d{8}|=|[a-z][A-Z](?![a-z]{3})|[A-Za-z]{30}))"
"""Looks ahead for what a token has and words, years and CamelCase names do not."""
_PLACEHOLDER: Final = r"(?:[<{\[]|\$[{(]|\*{3}|\.{3}|xxx|your[_-])"
_QUOTE: Final = r"\\?[\"']?"
_PASSWORD: Final = r"(?:password|passwd|secret_?key|api_?key|access_?key)"  # noqa: S105 - a pattern

# Patterns use a lookbehind for the start of a word, so a long text with many markers is scanned only once.
PATTERNS: Final = (
    _pattern(
        "a PEM block",
        r"-----BEGIN [A-Z0-9 ]{1,60}-----(?:\s|\\[nr]){0,40}(?:[\w+/]{16}|MII|[\w-]{1,20}:)",
        markers=["-----BEGIN "],
        in_urls=True,
        in_files=r"-----BEGIN [A-Z0-9 ]{0,30}PRIVATE KEY[A-Z ]{0,10}-----(?:\s|\\[nr]){0,40}[\w+/:-]{8}",
    ),
    _pattern(
        "an address of a database or a broker",
        r"(?<![a-z0-9])(?:postgres(?:ql)?|mysql|mariadb|mongodb|rediss?|amqps?|mssql|sqlserver)(?:\+[a-z0-9]+)?://"
        r"(?!(?:\w{1,30}:pass(?:word)?@)?(?:localhost|127\.0\.0\.1)[\w:/-]{0,100}+(?![?;@]|\.\w))[\w\[/:%]",
        markers=["postgres", "mysql", "mariadb", "mongodb", "redis", "amqp", "mssql", "sqlserver"],
        any_case=True,
        in_files=r"://[\w.:/-]{1,200}[?;](?:[\w.=-]{1,100}[&;]){0,20}(?:password|pwd)=[\w%]",
    ),
    _pattern(
        "an address with a password",
        # Quotes end a URL in JSON and in a filter graph, where `white@0.5` is a colour.
        rf"://[^\s/?#@:\"']*:(?!pass(?:word)?@|{_PLACEHOLDER})[^\s/?#@\"]+@(?![01]?\.\d+(?![\w.]))",
        markers=["://"],
        in_urls=True,
        in_files=r"[a-z]{2}://[\w.%+-]*:(?!pass(?:word)?@)[\w.%+=!*~-]+@[\w.-]{2}",
    ),
    _pattern(
        "an access key of AWS",
        r"(?<![A-Z0-9])(?:AKIA|ASIA|AIDA|AROA|AGPA|ANPA)[A-Z0-9]{16}(?![A-Z0-9])",
        markers=["AKIA", "ASIA", "AIDA", "AROA", "AGPA", "ANPA"],
    ),
    _pattern(
        "a presigned URL",
        r"[?&](?:x-(?:amz|goog)-signature=\w|sig(?:nature)?=[\w%+/-]{16})",
        markers=["-signature=", "?signature=", "&signature=", "?sig=", "&sig="],
        any_case=True,
        in_files=r"[?&](?:x-amz-signature|x-goog-signature|signature|sig)=[\w%+/-]{16}",
    ),
    _pattern("a JSON web token", r"(?<![\w-])eyJ[\w-]{8,}\.eyJ[\w-]{8,}\.[\w-]{8,}", markers=[".eyJ"], in_urls=True),
    _pattern(
        "a bearer token",
        rf"\bbearer\s+(?=[\w+/.~=-]{{20}}){_NOT_WORDS}",
        markers=["bearer"],
        any_case=True,
        in_urls=True,
        in_files=rf"\bbearer\s+{_VALUE}",
    ),
    _pattern(
        "an Authorization header",
        rf"\bauthorization{_QUOTE}\s*:\s*{_QUOTE}(?:"
        rf"(?:basic|bearer|token|(?:api-?)?key)\s+(?=[\w+/.~=-]{{7}}){_NOT_WORDS}"
        rf"|(?:[\w-]{{1,30}}\s+)?(?:(?=[\w+/.~=-]{{20}}){_NOT_WORDS}|(?:username|credential|oauth_\w+)=))",
        markers=["authorization"],
        any_case=True,
        in_urls=True,
        in_files=rf"\bauthorization[\"']?\s*:\s*[\"']?(?:basic|token)\s+{_VALUE}",
    ),
    _pattern(
        "a password",
        rf"\b{_PASSWORD}(?:=|\s*=\s*(?=[\"']|[a-z]{{0,99}}\d|{_NOT_WORDS})){_QUOTE}+(?!{_PLACEHOLDER})[^\s&;\"]{{4}}"
        rf"|{_PASSWORD}(?:=|\\?\":\s*\\?\"){_VALUE}",
        markers=["passw", "secretkey", "secret_key", "apikey", "api_key", "accesskey", "access_key"],
        any_case=True,
        in_files=rf"{_PASSWORD}(?:=|\s*=\s*[\"']){_VALUE}",
    ),
    _pattern("a secret of the pool", r"(?<![\w-])rpool_[\w-]{20,}", markers=["rpool_"], in_urls=True),
    _pattern(
        "a provider's key",
        r"(?<![\w-])(?:sk|pk|rk)[-_](?:[\w-]{0,40}[-_])?(?=[A-Za-z0-9]*\d)[A-Za-z0-9]{20,}",
        markers=["sk-", "sk_", "pk-", "pk_", "rk-", "rk_"],
    ),
    _pattern(
        "a provider's key",
        r"(?<![\w-])(?:(?:gh[pousr]_|github_pat_|hf_|r8_|npm_)[A-Za-z0-9]{20}|whsec_[A-Za-z0-9+/]{20}"
        r"|(?:glpat|xox[abeprs])-[\w-]{16})",
        markers=[
            "ghp_",
            "gho_",
            "ghu_",
            "ghs_",
            "ghr_",
            "github_pat_",
            "glpat-",
            "hf_",
            "r8_",
            "npm_",
            "xox",
            "whsec_",
        ],
    ),
    _pattern(
        "a provider's key",
        r"(?<![\w-])AIza[\w-]{35}(?![\w+-])",
        markers=["AIza"],
        in_files=r"(?<![\w+/-])AIza[\w-]{35}(?![\w+/-])",
    ),
    _pattern("a reference to a secret", r"^env:[A-Za-z_]\w*$", markers=["env:"]),
)

NAMES: Final = frozenset(
    {
        "accesskey", "accesskeyid", "accesstoken", "apikey", "apitoken", "authorization", "authtoken", "bearertoken",
        "clientsecret", "connectionstring", "credential", "credentials", "databaseurl", "dbpassword", "dsn", "idtoken",
        "jobtoken", "passphrase", "passwd", "password", "privatekey", "refreshtoken", "secret", "secretaccesskey",
        "secretkey", "sessiontoken", "signingkey",
    }
)  # fmt: skip
"""Field names that hold a credential, in lower case without dashes and underscores."""
_ORDINARY_NAMES: Final = frozenset({"authorization", "credential", "credentials", "secret"})
"""Those that may also hold a phrase, such as a speaker's credentials."""
_PHRASE: Final = re.compile(r"(?!(?:basic|bearer|token) \S+$)[^\s=]{1,19}(?:\s+[^\s=]{1,19})+", re.IGNORECASE)


@dataclass(frozen=True, slots=True)
class Finding:
    """The location and type of a credential. Never contains its value."""

    where: str
    what: str


def find_credential(value: Any, *, own: Collection[str] = (), urls: bool = False) -> Finding | None:
    """Finds the first apparent credential in a JSON value.

    Args:
        value: The data to be sent to a runner.
        own: The gateway's own secrets, which are detected anywhere in a string.
        urls: Whether the fields in `URL_FIELDS` may contain a presigned URL.

    Returns:
        The finding, or None if there is none.
    """
    secrets = [secret for secret in own if len(secret) >= OWN_LENGTH_MIN]
    names: set[str] = set()
    joined = "\n".join(_texts(value, names))
    lowered = joined.lower()
    shapes = [shape for shape in PATTERNS if shape.may_be_in(joined, lowered)]
    named = not NAMES.isdisjoint(map(_normalised, names))
    if not (shapes or named or any(secret in joined for secret in secrets)):
        return None  # the fast path, for almost every request
    for where, name, text in _texts_with_paths(value):
        if name is not None and text and _is_credential_field(_normalised(name), text):
            return Finding(where, "a field that is named as a credential")
        presigned = urls and name in URL_FIELDS
        scanned = _SESSION_TOKEN.sub("", text, count=1) if presigned else text
        what = _describe_match(scanned, shapes, presigned=presigned, file=where == FILE_CONTENT, own=secrets)
        if what is not None:
            return Finding(where, what)
    return None


def _is_credential_field(name: str, text: str) -> bool:
    return name in NAMES and not (name in _ORDINARY_NAMES and _PHRASE.fullmatch(text))


def _texts(value: Any, names: set[str]) -> Iterator[str]:
    """Yields every string and key, and adds the keys to `names`. Iterative, so nesting depth does not matter."""
    pending: list[Any] = [value]
    while pending:
        found = pending.pop()
        if isinstance(found, str):
            yield found
        elif isinstance(found, Mapping):
            names.update(map(str, found))
            yield from map(str, found)
            pending.extend(found.values())
            if found.get("encoding") == "base64" and isinstance(found.get("content"), str):
                yield _decoded(found["content"])
        elif isinstance(found, list | tuple):
            pending.extend(found)


def _texts_with_paths(value: Any) -> Iterator[tuple[str, str | None, str]]:
    """Yields every string and key with its path and, for a value, the name of its field."""
    pending: list[tuple[str, str | None, Any]] = [("", None, value)]
    while pending:
        where, name, found = pending.pop()
        match found:
            case str():
                yield where, name, found
            case Mapping():
                for key, inner in found.items():
                    yield where, None, str(key)
                    pending.append((f"{where}.{str(key)[:60]}".lstrip("."), str(key), inner))
                if found.get("encoding") == "base64" and isinstance(found.get("content"), str):
                    yield f"{where}.content".lstrip("."), None, _decoded(found["content"])
            case list() | tuple():
                pending.extend((f"{where}[{index}]", name, inner) for index, inner in enumerate(found))


def _describe_match(
    text: str, shapes: Sequence[CredentialPattern], *, presigned: bool, file: bool, own: Collection[str]
) -> str | None:
    if any(secret in text for secret in own):
        return "a secret of this gateway"
    lowered = text.lower()
    for shape in shapes:
        if (shape.in_urls or not presigned) and shape.is_in(text, lowered, file=file):
            return shape.what
    return None


def _decoded(content: str) -> str:
    try:
        # Credentials are ASCII, and pure ASCII is lower-cased ten times faster.
        return base64.b64decode(content).decode("ascii", "ignore")
    except binascii.Error, ValueError:
        return ""


def _normalised(name: str) -> str:
    return name.replace("-", "").replace("_", "").lower()
