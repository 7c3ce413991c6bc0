"""nginx and HAProxy as load balancers for exec servers or gateways: their configuration, and a way to run them.

The guides show these configurations, and the demo and the tests run them. Both distribute connections round-robin, keep
an idle WebSocket open for longer than the ping interval, and skip a server that does not respond.
"""

import os
import shutil
import signal
import socket
import subprocess
import time
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final, Literal

from rota.errors import RotaError
from rota.io.net.loopback import free_port

Name = Literal["nginx", "haproxy"]
NAMES: Final[tuple[Name, ...]] = ("nginx", "haproxy")
Kind = Literal["exec_servers", "gateways"]
"""The type of the backend servers, as it is named in the configuration."""
IDLE_S: Final = 60
"""The idle timeout of a connection. Both sides ping every 10 seconds, and heartbeats come every 15."""
START_S: Final = 30.0

NGINX: Final = """\
events { worker_connections 4096; }

http {
    upstream KIND {
        zone KIND 64k;          # one rotation for all nginx processes
SERVERS    }
    server {
        listen LISTEN;
TLS        location / {
            proxy_pass http://KIND;
            proxy_http_version 1.1;
            proxy_set_header Upgrade $http_upgrade;
            proxy_set_header Connection "upgrade";
OWN            proxy_read_timeout IDLEs;
            proxy_send_timeout IDLEs;
        }
    }
}
"""
NGINX_SERVER: Final = "        server SERVER fail_timeout=2s;\n"
NGINX_TLS: Final = "        ssl_certificate CERT;\n        ssl_certificate_key KEY;\n"
NGINX_GATEWAYS: Final = """\
            proxy_set_header Host $http_host;        # runners sign the host name
            client_max_body_size 5g;                 # uploads to a folder object store
            proxy_request_buffering off;             # stream uploads
"""
HAPROXY: Final = """\
defaults
    mode http
    timeout connect 5s
    timeout client IDLEs
    timeout server IDLEs
    timeout tunnel IDLEs

frontend SHORT
    bind LISTEN
    default_backend KIND

backend KIND
    balance roundrobin
    option httpchk GET /readyz
SERVERS"""
HAPROXY_SERVER: Final = "    server SHORTNUMBER SERVER check inter 2s fall 2 rise 1\n"


class BalancerError(RotaError):
    """A load balancer is not installed or did not start."""


@dataclass(frozen=True, slots=True)
class Front:
    """The configuration of a load balancer.

    Attributes:
        listen: The listen address, such as `127.0.0.1:8750`, or only a port.
        servers: The backend servers, each as `host:port`.
        idle_s: The idle timeout of a connection.
        tls: The certificate and key files, or None for no TLS. HAProxy needs both in one file.
        kind: The type of the backend servers.
    """

    listen: str
    servers: Sequence[str]
    idle_s: int = IDLE_S
    tls: tuple[str, str] | None = None
    kind: Kind = "exec_servers"


def nginx_text(front: Front) -> str:
    """Returns the text of an nginx.conf."""
    servers = "".join(NGINX_SERVER.replace("SERVER", server) for server in front.servers)
    tls = ""
    if front.tls is not None:
        tls = NGINX_TLS.replace("CERT", front.tls[0]).replace("KEY", front.tls[1])
    listen = front.listen if front.tls is None else f"{front.listen} ssl"
    extra = NGINX_GATEWAYS if front.kind == "gateways" else ""
    return _filled(NGINX, SERVERS=servers, LISTEN=listen, TLS=tls, IDLE=str(front.idle_s), KIND=front.kind, OWN=extra)


def haproxy_text(front: Front) -> str:
    """Returns the text of a haproxy.cfg."""
    servers = "".join(
        HAPROXY_SERVER.replace("NUMBER", str(number)).replace("SERVER", server)
        for number, server in enumerate(front.servers, start=1)
    )
    listen = front.listen if ":" in front.listen else f":{front.listen}"
    tls = "" if front.tls is None else f" ssl crt {front.tls[0]}"
    short = "exec" if front.kind == "exec_servers" else "gateway"
    return _filled(HAPROXY, SERVERS=servers, LISTEN=listen + tls, IDLE=str(front.idle_s), KIND=front.kind, SHORT=short)


def _filled(text: str, **placeholders: str) -> str:
    for placeholder, value in placeholders.items():
        text = text.replace(placeholder, value)
    return text


def find(name: Name) -> str | None:
    """Returns the path of the program, or None. Debian installs it in a folder that is only on root's PATH."""
    return shutil.which(name) or shutil.which(name, path="/usr/sbin:/usr/local/sbin")


class Balancer:
    """A context manager that runs a load balancer on loopback.

    Args:
        name: The program to run.
        folder: The folder for its configuration and log.
        servers: The backend servers, each as `host:port`. They need not be running yet.
        idle_s: The idle timeout of a connection.
        tls: The certificate and key files, or None for no TLS. HAProxy needs both in one file.
        kind: The type of the backend servers.
        host: The address to listen on.

    Attributes:
        port: The port that it listens on.
    """

    def __init__(
        self,
        name: Name,
        folder: Path,
        servers: Sequence[str],
        *,
        idle_s: int = IDLE_S,
        tls: tuple[str, str] | None = None,
        kind: Kind = "exec_servers",
        host: str = "127.0.0.1",
    ) -> None:
        self.name = name
        self.port = free_port()
        self._folder = folder
        self._front = Front(f"{host}:{self.port}", servers, idle_s, tls, kind)
        self._process: subprocess.Popen[bytes] | None = None

    def __enter__(self) -> Balancer:
        program = find(self.name)
        if program is None:
            raise BalancerError(f"{self.name} is not installed.")
        self._folder.mkdir(parents=True, exist_ok=True)
        log = self._folder / f"{self.name}.log"
        with log.open("wb") as file:
            self._process = subprocess.Popen(  # noqa: S603 - a program that was found, and files of ours
                self._argv(program), cwd=self._folder, stdin=subprocess.DEVNULL, stdout=file, stderr=file
            )
        deadline = time.monotonic() + START_S
        while not self._is_listening():
            if self._process.poll() is not None or time.monotonic() > deadline:
                self.__exit__()
                raise BalancerError(f"{self.name} did not start: {log.read_text(errors='replace').strip()[-500:]}")
            time.sleep(0.02)
        return self

    def __exit__(self, *_: object) -> None:
        if self._process is not None and self._process.poll() is None:
            # SIGTERM is a fast shutdown in both nginx and HAProxy.
            self._process.send_signal(signal.SIGTERM)
            try:
                self._process.wait(5)
            except subprocess.TimeoutExpired:
                self._process.kill()
                self._process.wait()

    def _argv(self, program: str) -> list[str]:
        if self.name == "haproxy":
            config = self._folder / "haproxy.cfg"
            config.write_text(haproxy_text(self._front), encoding="utf-8")
            return [program, "-db", "-f", str(config)]
        config = self._folder / "nginx.conf"
        # These settings only keep nginx inside its folder. They do not affect load balancing.
        folder = self._folder
        temporary = "".join(
            f"{kind}_temp_path {folder}/{kind};\n" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
        )
        extra = f"daemon off; master_process on; pid {folder}/nginx.pid; error_log stderr;\n"
        if os.geteuid() == 0:
            extra += "user root;\n"  # Its workers must read a folder that only this user can.
        text = nginx_text(self._front).replace("http {\n", f"http {{\naccess_log off;\n{temporary}")
        config.write_text(extra + text, encoding="utf-8")
        return [program, "-p", str(folder), "-e", "stderr", "-c", str(config)]

    def _is_listening(self) -> bool:
        try:
            socket.create_connection(("127.0.0.1", self.port), 1).close()
        except OSError:
            return False
        return True
