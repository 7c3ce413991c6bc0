"""Handlers that lose their first records, at the top level of a module so that a child process can import them."""

import os
import time

import psycopg

import rota
from rota.steps.io.records import FAILOVER_S_MIN


def child(ctx: rota.Context) -> str:
    return "child"


def parent(ctx: rota.Context, given: dict) -> list[str] | None:
    spawned = ctx.spawn_sync("child", "child", delay_s=3600 if ctx.job.lease.epoch == 1 else 0)
    if ctx.job.lease.epoch == 1:
        with psycopg.connect(given["dsn"]) as conn:
            conn.execute("DELETE FROM rota.steps")
            conn.execute("DELETE FROM rota.open_jobs WHERE id = %s", [spawned.id])
    return ctx.join_sync("join", [spawned]) if given["joins"] else None


def importer(ctx: rota.Context, given: dict) -> list:
    """Crashes after it has lost a step, and has then reported progress or enqueued a job."""
    truncated_in = ctx.step_sync("truncate", lambda: ctx.job.lease.epoch)
    if ctx.job.lease.epoch > 1:
        return [truncated_in, ctx.job.progress]
    with psycopg.connect(given["dsn"], autocommit=True) as conn:
        conn.execute("DELETE FROM rota.steps")
        time.sleep(FAILOVER_S_MIN)
        if given["enqueues"]:
            rota.App(dsn=given["dsn"]).sync.enqueue("child", delay_s=3600)
        else:
            ctx.progress(next_page=4)
            (reported_at,) = conn.execute("SELECT now()").fetchone()
            while not conn.execute("SELECT 1 FROM rota.open_jobs WHERE heartbeat_at > %s", [reported_at]).fetchone():
                ctx.progress(next_page=4)
                time.sleep(0.05)
    os._exit(1)
