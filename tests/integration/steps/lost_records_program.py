"""Handlers that lose their first records, at the top level of a module so that a child process can import them."""

import psycopg

import rota


def child(ctx: rota.Context) -> str:
    return "child"


def parent(ctx: rota.Context, given: dict) -> list[str] | None:
    spawned = ctx.spawn_sync("child", "child", delay_s=3600 if ctx.job.lease.epoch == 1 else 0)
    if ctx.job.lease.epoch == 1:
        with psycopg.connect(given["dsn"]) as conn:
            conn.execute("DELETE FROM rota.steps")
            conn.execute("DELETE FROM rota.open_jobs WHERE id = %s", [spawned.id])
    return ctx.join_sync("join", [spawned]) if given["joins"] else None
