"""Celery's canvas and retries once. `test_celery_tasks.py` has the other cases, which belong to CI."""

import pytest
from celery import chain, chord

from tests.integration.celery_apps.rig import Shop, outcome

pytestmark = pytest.mark.filterwarnings("ignore::DeprecationWarning")


def test_a_chain_and_a_chord_pass_on_the_results_of_retried_tasks(tmp_path, migrated_dsn):
    with Shop(tmp_path, migrated_dsn) as shop, shop.worker("--pool", "threads", ROTA_POLL_S="0.1"):
        retried = chain(shop.s("early", "retry", "ok", value="a"), shop.s("echo"), app=shop.app)
        assert outcome(chord([retried, shop.s("echo", "b")], shop.s("echo"), app=shop.app).delay()) == ["a", "b"]
