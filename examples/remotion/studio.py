"""Edits a Remotion project in a workspace, and renders it with an uploaded clip and music."""

import json

import rota

app = rota.App()


@app.task(lease_s=60)
async def promo(title: str, clip: str, music: str, to: str, colour: str = "navy") -> str:
    """Renders the film to the key `to`. `clip` and `music` are keys too, and `colour` is a CSS colour."""
    caption = json.dumps({"title": title, "colour": colour})
    async with rota.current().workspace(template="promo") as ws:
        await ws.stage("public/clip.mp4", source=clip)
        await ws.stage("public/music.wav", source=music)
        await ws.write("src/caption.ts", f"export const caption = {caption};\n")
        await ws.exec("npm run typecheck", check=True)
        film = await ws.render("Promo", to=to, expect=rota.Media(duration_s=3, width=640, height=360, audio="aac"))
    return film.key
