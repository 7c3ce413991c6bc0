"""The template that a job asks for, and the templates that an image offers."""

import pytest

from rota.runners.failures import OpFailure
from rota.runners.workspaces.job_spec import Template, check_version, offered_templates, template_of
from tests.unit.runners.workspaces.failures import code_of


def test_a_spec_without_a_template_asks_for_any_version_of_the_default():
    for spec in ({}, {"template": None}, {"template": {}}, {"template": {"name": "", "version": ""}}):
        assert template_of(spec) == Template(name="canvas")


@pytest.mark.parametrize(("version", "tag"), [("1.2", "slides:1.2"), (0, "slides:0"), (None, "slides")])
def test_a_version_may_be_a_text_or_a_number(version, tag):
    assert template_of({"template": {"name": "slides", "version": version}}).tag == tag


@pytest.mark.parametrize(
    ("spec", "code"),
    [
        ({"template": "slides"}, "invalid_args"),
        ({"template": {"version": [1]}}, "invalid_args"),
        ({"template": {"name": "a/b"}}, "invalid_path"),
        ({"template": {"name": ".hidden"}}, "invalid_path"),
        ({"other": ["/home/a"]}, "invalid_path"),
    ],
)
def test_a_malformed_spec_is_refused(spec, code):
    assert code_of(template_of, spec) == code


def test_an_image_offers_each_valid_name_with_its_version_if_that_is_readable():
    parts = [b"a", b'{"version": "1"}', b"b", b"{}", b"c", b"{", b".git", b"{}", b"cut off", b'{"vers']
    assert offered_templates(b"\0".join(parts)) == ("a:1", "b", "c")


@pytest.mark.parametrize(("version", "package"), [("1", b'{"version": "1"}'), (None, b'{"version": "2"}'), (None, b"")])
def test_a_template_matches_its_own_version_or_none(version, package):
    check_version(Template(name="a", version=version), package)


@pytest.mark.parametrize(
    ("package", "found"), [(b'{"version": "1.0"}', "version '1.0'"), (b"{}", "one without a version")]
)
def test_another_version_is_refused_and_named(package, found):
    with pytest.raises(OpFailure, match=f"needs version '1' of the template 'a', but the runtime image has {found}"):
        check_version(Template(name="a", version="1"), package)
