"""Every form that edits something carries a fingerprint. See `rota.console.stale_forms`."""

import re
from importlib import resources
from pathlib import Path

from rota.console.io.main import _all_sections

FORMS = {
    one.signature.name: one.signature.params
    for section in _all_sections()
    for one in section.operations
    if one.form_reply
}
CREATE = [
    "add_account",
    "add_webhook_target",
    "create_pairing_code",
    "create_token",
    "emit_webhook_event",
    "enqueue_job",
    "run_periodic_task",
    "run_schedule",
    "send_webhook_test",
]
"""These add something, and replace nothing."""
COMMAND = [
    "abort_bulk_action",
    "act_on_jobs",
    "delete_schedule",
    "disable_runners",
    "disable_webhook_target",
    "enable_runners",
    "enable_webhook_target",
    "move_job",
    "pause_schedule",
    "remove_account",
    "remove_webhook_target",
    "replay_webhook_deliveries",
    "replay_webhook_delivery",
    "resume_schedule",
    "revoke_device",
    "revoke_token",
    "rotate_webhook_secret",
    "run_job_now",
    "skip_job",
    "start_bulk_action",
    "unlock_account",
    "wake_job",
    "change_own_password",
    "preview_job_action",
]
"""These send back no stored value, so they cannot restore an outdated one."""
EDIT = FORMS.keys() - {*CREATE, *COMMAND}


def test_every_other_form_takes_a_fingerprint():
    assert {name for name in EDIT if "seen" not in FORMS[name].__struct_fields__} == set()
    assert {*CREATE, *COMMAND} <= FORMS.keys()


def test_every_template_with_such_a_form_passes_the_fingerprint():
    for template in Path(resources.files("rota.console"), "templates").rglob("*.html"):
        text = template.read_text()
        for name in EDIT.intersection(re.findall(r'ui\.(?:form|action)\("(\w+)"', text)):
            assert re.search(r'"seen":|\bseen=', text), f"{name} in {template.name}"
