"""Which live workers keep another one from starting."""

from datetime import UTC, datetime

import pytest

from rota.queue.fleet.origins import LiveWorker, Module, Origins, clashes


def program(app, module, *, task="delete_user", folder="srv"):
    holders = tuple(Module(name, f"{folder}.{name}") for name in app.split())
    return Origins(holders, (Module(module, f"{folder}.{module}", (task,)),))


def live(origins, *, draining=False):
    return LiveWorker("other", datetime(2030, 1, 1, tzinfo=UTC), draining, origins)


SHOP = program("shop.app shop.users", "shop.users")
CRM = program("crm.app", "crm.users")


@pytest.mark.parametrize(
    ("other", "refused"),
    [
        pytest.param(CRM, True, id="another program"),
        pytest.param(program("app", "users", folder="srv.crm"), True, id="another program, from its folder"),
        pytest.param(program("crm.app", "crm.users", task="other"), False, id="other tasks"),
        pytest.param(program("crm.app", "shop.users"), False, id="a shared blueprint"),
        pytest.param(program("shop.app shop.people", "shop.people"), False, id="a moved function"),
        pytest.param(program("users", "users", folder="srv.shop"), False, id="the same file, from its folder"),
    ],
)
def test_a_task_clashes_only_in_another_module_and_another_app(other, refused):
    assert bool(list(clashes(SHOP, [live(other)]))) is refused
    assert bool(list(clashes(other, [live(SHOP)]))) is refused


def test_a_draining_worker_is_no_obstacle():
    assert not list(clashes(SHOP, [live(CRM, draining=True)]))


def test_a_running_program_can_replace_its_workers_but_not_add_the_task():
    assert not list(clashes(SHOP, [live(CRM), live(SHOP, draining=True)]))
    (clash,) = clashes(SHOP, [live(CRM), live(program("shop.app", "shop.users", task="other"))])
    assert (clash.task, clash.own_module, clash.other_module) == ("delete_user", "shop.users", "crm.users")
