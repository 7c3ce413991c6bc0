"""The Rota app. The API imports it to enqueue and watch jobs, and `rota worker` to run them."""

import rota
from search import documents, embedding

app = rota.App()
app.include(documents.blueprint)
app.include(embedding.blueprint)
