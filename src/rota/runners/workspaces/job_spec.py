"""Reads the template that a workspace job asks for, and compares it with the one in the runtime image."""

import re
from typing import Final

import msgspec

from rota.runners.codes import OpCode
from rota.runners.failures import OpFailure
from rota.runners.messages import JsonObject, Part, Word
from rota.runners.workspaces.paths import check_fields, invalid_path
from rota.runners.workspaces.runtime import DEFAULT_TEMPLATE

_NAME: Final = re.compile(r"\w[\w.@+-]*")


class Template(Part, frozen=True):
    """A template's name, and the version that it must have. Without a version, any is accepted."""

    name: str
    version: str | None = None

    @property
    def tag(self) -> str:
        """`NAME:VERSION`, or `NAME` without a version."""
        return f"{self.name}:{self.version}" if self.version else self.name


class _Wanted(Part, frozen=True):
    name: Word | None = None
    version: Word | int | None = None


class _Spec(Part, frozen=True):
    template: _Wanted | None = None


class _Package(Part, frozen=True):
    version: Word | None = None


def template_of(spec: JsonObject) -> Template:
    """Returns the template that a job's spec asks for.

    Raises:
        OpFailure: A field looks like a path (`invalid_path`), or `template` is malformed (`invalid_args`).
    """
    check_fields({"spec": spec})
    try:
        wanted = msgspec.convert(spec, _Spec).template or _Wanted()
    except msgspec.ValidationError as error:
        raise OpFailure(
            OpCode.INVALID_ARGS, f"The job's spec is invalid: {error}. A template is {{name, version}}."
        ) from None
    name = wanted.name or DEFAULT_TEMPLATE
    if not _NAME.fullmatch(name):
        raise invalid_path(name, "a template's name is a single word, not a path")
    return Template(name=name, version=None if wanted.version in (None, "") else str(wanted.version))


def offered_templates(listing: bytes) -> tuple[str, ...]:
    """Returns the tags of an image's templates, given the name and the package.json of each, all ended by NUL."""
    parts = listing.split(b"\0")[:-1]
    found = (
        Template(name=name.decode(errors="replace"), version=_version_in(package_json))
        for name, package_json in zip(parts[::2], parts[1::2], strict=False)
    )
    return tuple(template.tag[:200] for template in found if _NAME.fullmatch(template.name))


def _version_in(package_json: bytes) -> str | None:
    try:
        return msgspec.json.decode(package_json, type=_Package).version
    except msgspec.DecodeError, UnicodeDecodeError:
        return None


def check_version(template: Template, package_json: bytes) -> None:
    """Raises `OpFailure` (`invalid_args`) unless the template's package.json has the version that the job needs."""
    found = _version_in(package_json)
    if template.version not in (None, found):
        raise OpFailure(
            OpCode.INVALID_ARGS,
            f"The job needs version {template.version!r} of the template {template.name!r}, but the runtime image has "
            + ("one without a version." if found is None else f"version {found!r}."),
        )
