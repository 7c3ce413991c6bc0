"""What the comparison does differently on Redis and on Rota: settings, a view of the queues, and lost connections."""

import json
from pathlib import Path
from urllib.parse import urlencode

import kombu
import psycopg
import redis
from psycopg.conninfo import conninfo_to_dict


class OnRedis:
    """A private Redis server as the broker."""

    name = "redis"
    spread_s = 2.0
    """How long tasks get to reach the free slots. Redis does not promise that they do."""

    def __init__(self, socket):
        self._socket, self.socket_folder = socket, socket.parent

    def conf(self, socket_folder):
        return {"broker_url": f"redis+socket://{socket_folder / self._socket.name}"}

    def queued(self, queues):
        """Counts the tasks in these queues that no worker holds."""
        with self._client() as client:
            return sum(map(client.llen, queues))

    def open_tasks(self, queues):
        """Returns the IDs of the tasks that a worker may still start, or has to acknowledge."""
        with self._client() as client, client.pipeline() as transaction:
            transaction.hvals("unacked")
            for queue in queues:
                transaction.lrange(queue, 0, -1)
            held, *lists = transaction.execute()
        messages = [json.loads(one)[0] for one in held] + [json.loads(one) for each in lists for one in each]
        return {message["headers"]["id"] for message in messages}

    def recover(self, ids):
        """Requeues those of the tasks that are unacknowledged, as the visibility timeout would after an hour."""
        with self._client() as client, kombu.Connection(f"redis+socket://{self._socket}") as connection:
            for tag, held in client.hgetall("unacked").items():
                if json.loads(held)[0]["headers"]["id"] in ids:
                    connection.default_channel.qos.restore_by_tag(tag)

    def disconnect_all(self):
        with self._client() as client:
            for kind in ("normal", "pubsub"):
                client.client_kill_filter(_type=kind)

    def _client(self):
        return redis.Redis(unix_socket_path=str(self._socket))


class OnRota:
    """A database with Rota's schema as the broker. Its methods are those of `OnRedis`."""

    name = "rota"
    spread_s = 25.0
    """Less than the time after which a worker starts the next of several suspects."""

    def __init__(self, conn: psycopg.Connection, dsn):
        self._conn, self._address = conn, conninfo_to_dict(dsn)
        self.socket_folder = Path(self._address["host"])

    def conf(self, socket_folder):
        query = urlencode({"host": socket_folder, "port": self._address["port"]})
        url = f"postgresql://{self._address['user']}@/{self._address['dbname']}?{query}"
        return {"broker_url": url, "broker_transport": "rota.contrib.celery:Transport"}

    def queued(self, queues):
        return self._conn.execute(
            "SELECT FROM rota.jobs WHERE state = 'queued' AND queue = ANY (%s)", [queues]
        ).rowcount

    def open_tasks(self, queues):
        query = """
            SELECT execution_id FROM rota.jobs
            WHERE queue = ANY (%s) AND (finished_at IS NULL OR id IN (SELECT job_id FROM rota.celery_unreported))"""
        return {task_id for (task_id,) in self._conn.execute(query, [queues])}

    def recover(self, ids):
        """Rota needs no help."""

    def disconnect_all(self):
        self._conn.execute("""
            SELECT pg_terminate_backend(pid) FROM pg_stat_activity
            WHERE datname = current_database() AND pid <> pg_backend_pid()""")
