"""The queues and limits that a worker declares for its program's tasks."""

import pytest

from rota.queue.declarations.kind_settings import KindSettings
from rota.queue.fleet.declared_kinds import DeclaredKind, declared_kinds
from rota.queue.limits import Limits
from rota.settings import WEBHOOK_KIND


@pytest.mark.parametrize(
    ("table", "roles"),
    [
        ({}, ["mail"]),
        ({"slow": ["send"], "bulk": ["send"], "other": ["report"]}, ["bulk", "mail", "slow"]),
        ({"mail": ["send"]}, ["mail"]),
        ({"mail": ["report"]}, []),
    ],
)
def test_a_task_runs_in_the_roles_that_list_it_and_in_its_queue_unless_the_table_defines_that(table, roles):
    kind = KindSettings("send", queue="mail", limits=Limits(fleet=3))
    assert declared_kinds([kind], table=table)["send"] == DeclaredKind(roles, {"fleet": 3})


@pytest.mark.parametrize(
    ("table", "roles"),
    [
        ({}, ["default", "webhooks"]),
        ({"default": ["send"], "hooks": [WEBHOOK_KIND], "other": ["send"]}, ["hooks", "webhooks"]),
    ],
)
def test_every_program_declares_the_webhook_deliveries(table, roles):
    assert declared_kinds([], table=table) == {WEBHOOK_KIND: DeclaredKind(roles, {})}
