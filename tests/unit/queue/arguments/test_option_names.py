"""The advice for an unknown option."""

import pytest

from rota.errors import SettingsError
from rota.queue.arguments.option_names import check_names
from rota.worker.handlers.job_options import KindOptions


@pytest.mark.parametrize(
    ("name", "advice"),
    [("max_retries", "Use max_tries, which"), ("timeout", "Did you mean timeout_s?"), ("zzz", "Its options: limit, ")],
)
def test_the_first_unknown_option_gets_the_best_advice(name, advice):
    with pytest.raises(SettingsError) as caught:
        check_names(["limit", name, "other"], known=KindOptions, where="@app.task", error=SettingsError)
    assert str(caught.value).startswith(f"@app.task has no option {name!r}. {advice}")
