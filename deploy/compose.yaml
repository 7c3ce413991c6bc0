# The whole system on one machine. docs/operations/deploying.md has the steps for the first start.
#
# Compose reads these variables from the file .env in this folder:
#
#   POSTGRES_PASSWORD, ROTA_EXEC_TOKEN, ROTA_GATEWAY_KEY, ROTA_GATEWAY_TOKEN    required
#   ROTA_RUNNER_CREDENTIAL                                                      the runner is unready without it
#   IMAGE, POSTGRES_IMAGE, CONSOLE_PORT                                         optional

name: rota

x-container: &container
  image: ${IMAGE:-shop}
  read_only: true
  tmpfs: ["/tmp:mode=1777"]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-service: &service
  <<: *container
  restart: unless-stopped
  # An exec server needs up to 35 seconds to stop.
  stop_grace_period: 60s
  healthcheck:
    test: [CMD, rota, probe, ready]
    interval: 10s
    timeout: 10s
    start_period: 2m

x-migrated: &migrated
  migrate:
    condition: service_completed_successfully

x-health: &health
  ROTA_HEALTH_PORT: "8790"

x-database: &database
  ROTA_DSN: postgresql://rota@postgres:5432/rota
  # Outside the URL, a password needs no escaping.
  PGPASSWORD: &password ${POSTGRES_PASSWORD:?set it in .env}

x-exec-token: &exec-token
  ROTA_EXEC_TOKEN: ${ROTA_EXEC_TOKEN:?set it in .env}

# The object store is a folder in the volume `objects`. The gateway serves it to runners.
x-gateway: &gateway
  ROTA_GATEWAY_TOKEN: ${ROTA_GATEWAY_TOKEN:?set it in .env}
  ROTA_OBJECTS: folder:/var/lib/rota/objects
  ROTA_OBJECTS_URL: http://gateway:8760/objects

# Your program's own variables, and further settings. Every service that uses the database reads them.
x-settings: &settings
  env_file: [{ path: program.env, required: false }]

x-program: &program
  <<: *settings
  environment:
    <<: [*database, *exec-token, *gateway, *health]
    ROTA_EXEC_ADDRESSES: execserver:8750
    ROTA_GATEWAY_URL: http://gateway:8760
  volumes: ["objects:/var/lib/rota"]
  networks: [default, exec]

services:
  postgres:
    image: ${POSTGRES_IMAGE:-postgres:18}
    restart: unless-stopped
    stop_grace_period: 60s
    shm_size: 256m
    environment:
      POSTGRES_USER: rota
      POSTGRES_PASSWORD: *password
      # Images before version 18 default to a folder on a volume of their own, which `docker compose down` abandons.
      PGDATA: /var/lib/postgresql/cluster
    volumes: ["postgres:/var/lib/postgresql"]
    healthcheck:
      # Over TCP, because the temporary server of the first start answers on the socket.
      test: [CMD, pg_isready, --host, 127.0.0.1, --username, rota]
      interval: 5s
      start_period: 2m

  migrate:
    <<: [*container, *settings]
    command: [migrate, up, --wait, "120"]
    environment: *database
    depends_on: [postgres]

  worker:
    <<: [*service, *program]
    command: [worker]
    # A Celery app drains for up to an hour, and any other for 25 seconds.
    stop_grace_period: 3635s
    # Compose stops these after the worker, whose last jobs need them.
    depends_on:
      <<: *migrated
      execserver: { condition: service_started }
      runner: { condition: service_started }

  console:
    <<: [*service, *program]
    command: [console, --host, 0.0.0.0]
    depends_on: *migrated
    ports: ["127.0.0.1:${CONSOLE_PORT:-8770}:8770"]

  execserver:
    <<: *service
    command: [execserver, --config, exec.toml]
    environment:
      <<: [*exec-token, *health]
      TMPDIR: /var/lib/rota
    # Each container gets its own volume, which keeps large files out of memory.
    volumes: [/var/lib/rota]
    networks: [exec]

  gateway:
    <<: [*service, *settings]
    command: [gateway, --host, 0.0.0.0]
    depends_on: *migrated
    environment:
      <<: [*database, *gateway, *health]
      ROTA_GATEWAY_KEY: ${ROTA_GATEWAY_KEY:?set it in .env}
      ROTA_GATEWAY_NAMES: gateway
      ROTA_GATEWAY_ADDRESS: http://gateway:8760
    volumes: ["objects:/var/lib/rota"]
    networks: [default, runners]

  runner:
    <<: *service
    command: [runner, run, --pool]
    depends_on: [gateway]
    stop_grace_period: 300s
    environment:
      <<: *health
      ROTA_RUNNER_CREDENTIAL: ${ROTA_RUNNER_CREDENTIAL:-}
      ROTA_RUNNER_GATEWAY: ws://gateway:8760
      # Allows ws://. The connection stays on this machine.
      ROTA_RUNNER_TLS: development
      ROTA_RUNNER_CONTAINER: none
      ROTA_RUNNER_STOP_GRACE_S: "270"
      ROTA_RUNNER_STATE: /var/lib/rota/runner
    volumes: [/var/lib/rota]
    networks: [runners]

  # For single commands: docker compose run --rm rota jobs list
  rota:
    <<: [*container, *program]
    command: [--help]
    profiles: [commands]

# Exec servers and runners process untrusted files, so they are not on the database's network.
networks:
  default:
  exec:
  runners:

volumes:
  postgres:
  objects:
