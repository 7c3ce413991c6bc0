"""Runs a private RabbitMQ server on the loopback address."""

import os
import shutil
import socket
from contextlib import ExitStack, contextmanager

from tests.integration.programs import running, until
from tests.postgres_servers import unavailable


def free_ports(count):
    with ExitStack() as stack:
        return [stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for _ in range(count)]


@contextmanager
def private_rabbitmq(folder):
    """Yields the server's URL."""
    # Debian's command on the PATH would switch to the user rabbitmq.
    server = shutil.which("rabbitmq-server", path=f"/usr/lib/rabbitmq/bin:{os.environ['PATH']}")
    if server is None:
        unavailable("rabbitmq", "rabbitmq-server is not installed")
    port, cluster_port, epmd_port = map(str, free_ports(3))
    environ = {
        "HOME": str(folder),
        "RABBITMQ_MNESIA_BASE": str(folder),
        "RABBITMQ_LOG_BASE": str(folder),
        "RABBITMQ_ENABLED_PLUGINS_FILE": str(folder / "plugins"),
        "RABBITMQ_CONFIG_FILE": str(folder / "rabbitmq"),
        "RABBITMQ_NODENAME": "test@localhost",
        "RABBITMQ_NODE_IP_ADDRESS": "127.0.0.1",
        "RABBITMQ_NODE_PORT": port,
        "RABBITMQ_DIST_PORT": cluster_port,
        "ERL_EPMD_PORT": epmd_port,
        "ERL_EPMD_ADDRESS": "127.0.0.1",
        "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS": "-kernel inet_dist_use_interface {127,0,0,1} +S 1 +sbwt none",
    }

    def is_listening():
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", int(port))) == 0

    with (
        running(["epmd", "-port", epmd_port], folder=folder, environ=environ, name="epmd"),
        running([server], folder=folder, environ=environ, name="rabbitmq"),
    ):
        until(is_listening, "RabbitMQ", timeout_s=120)
        yield f"amqp://guest:guest@127.0.0.1:{port}//"
