"""Has the database record what the mask of hidden fields needs."""

from rota.app import App
from rota.console.io.section import Section
from rota.queue.io.hiding_fields import start_hiding_fields

section = Section("Jobs")


@section.background
async def _start_hiding_fields(app: App) -> None:
    if app.settings.console_hidden_fields:
        await start_hiding_fields(await app._database())
