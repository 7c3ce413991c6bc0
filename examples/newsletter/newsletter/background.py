"""The Rota app. The API imports it to enqueue and list jobs, and `rota worker` to run them."""

import rota
from newsletter.database import use_database_of
from newsletter.tasks import accounts, campaigns, imports, reports

app = rota.App()
use_database_of(app)

app.include(accounts.blueprint)
app.include(campaigns.blueprint)
app.include(imports.blueprint)
app.include(reports.blueprint)
