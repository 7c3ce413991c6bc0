"""The template that a job asks for, and the templates that an image offers."""

from rota.runners.workspaces.job_spec import Template, template_of


def test_a_spec_without_a_template_asks_for_any_version_of_the_default():
    for spec in ({}, {"template": None}, {"template": {}}, {"template": {"name": "", "version": ""}}):
        assert template_of(spec) == Template(name="canvas")
