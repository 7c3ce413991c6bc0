"""The shop's job handlers."""

import django

django.setup()

import rota
from rota.contrib.django import make_app
from shop.models import Video

app = make_app()


@app.job(max_tries=1)
def thumbnail(ctx: rota.Context, payload: dict) -> str:
    """Records a thumbnail, or fails for a broken video."""
    video = Video.objects.get(pk=payload["video"])
    if video.path == "broken.mp4":
        raise ValueError("no frame")
    video.thumbnail = video.path.replace(".mp4", ".jpg")
    video.save()
    return video.thumbnail


@app.job(max_tries=1, limit=1)
def count() -> int:
    """Queries the database from a thread."""
    return Video.objects.count()


@app.job(max_tries=1, limit=1, isolation="process")
def count_apart() -> int:
    """Queries the database from a child process."""
    return Video.objects.count()


@app.job(max_tries=1, limit=1)
async def count_awaiting() -> int:
    """Queries the database from a coroutine."""
    return await Video.objects.acount()
