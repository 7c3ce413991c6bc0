"""An app that knows nothing of Django."""

import rota

app = rota.App()


@app.job
def echo(ctx: rota.Context, payload: dict) -> dict:
    """Returns its payload."""
    return payload
