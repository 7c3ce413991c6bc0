"""Generates the Helm chart's values.schema.json. `python -m tools.chart_schema` writes it, and so does `./dev docs`.

The names, types and ranges of `settings` come from Rota's own declarations. The templates check what a schema cannot:
comparisons between values, and the values that have no default, without which `helm lint` must still pass.
"""

import dataclasses
import json
import re
import typing
from collections.abc import Iterable
from pathlib import Path
from typing import Any, Final

from rota.settings.fields import DATABASE_TABLES, DURATIONS, LIMIT_TABLES, Settings

Schema = dict[str, Any]

NAME: Final = "deploy/helm/rota/values.schema.json"
SECRETS: Final = (
    "exec_token",
    "gateway_token",
    "gateway_key",
    "runner_credential",
    "metrics_token",
    "objects_key_id",
    "objects_secret",
    "objects_session_token",
    "console_oidc_client_secret",
    "webhook_proxy",
)
REFUSED: Final = {
    **{name: f"use secrets.{name}" for name in SECRETS},
    **dict.fromkeys((*DATABASE_TABLES, *DATABASE_TABLES.values(), "database"), "use database or databases"),
    **dict.fromkeys(("health_host", "metrics_host", "console_host", "gateway_host"), "use listenAddress"),
    **dict.fromkeys(
        ("health_port", "console_port", "gateway_port", "gateway_address", "runner_name"), "the chart sets it"
    ),
    **dict.fromkeys(("console_cert", "console_cert_key", "gateway_cert", "gateway_cert_key"), "use ingress.tls"),
    "app": "use app, outside settings",
    "role": "use workers",
    "roles": "put [roles] into the image's rota.toml",
    "metrics_port": "use metrics.enabled",
    "runner_container": "use runners.containerRuntime",
}
"""The settings that are not values, and what to do instead."""
SHARED: Final = ("schema", "objects", "objects_prefix", "metrics_prefix")
"""The settings that must be the same in all components."""

NEVER_NULL: Final = (
    "image", "database", "listenAddress", "serviceAccount.create", "ingress", "networkPolicy", "console.service.type",
    "execServers.server.drain_s", "gateway.database", "runners.containerRuntime", "migration.waitSeconds",
    "migration.backoffLimit", "metrics.podMonitor.interval", "metrics.prometheusRule", "metrics.dashboard",
    "worker.enabled", "worker.processes", "podDisruptionBudget.maxUnavailable",
    *(f"{part}.replicas" for part in ("worker", "console", "execServers", "gateway", "runners")),
    *(
        f"{part}.autoscaling.{key}"
        for part in ("worker", "runners")
        for key in ("minReplicas", "maxReplicas", "pollingInterval", "cooldownPeriod")
    ),
)  # fmt: skip
"""The templates need these. Helm removes a default that is set to null, as by a key without a value."""

NUMBER: Final = r"[0-9]+(\.[0-9]+)?"
DNS_NAME: Final = r"[a-z0-9]([-a-z0-9.]*[a-z0-9])?"
TEXT: Final[Schema] = {"type": "string"}
BOOLEAN: Final[Schema] = {"type": "boolean"}
SCALAR: Final[Schema] = {"type": ["string", "number", "boolean"]}
ANY_MAP: Final[Schema] = {"type": "object"}


def text(pattern: str, *, optional: bool = False) -> Schema:
    return {"type": "string", "pattern": f"^({pattern}){'?' if optional else ''}$"}


def whole(low: int, high: int = 1_000_000) -> Schema:
    return {"type": "integer", "minimum": low, "maximum": high}


def one_of(*choices: object) -> Schema:
    return {"enum": list(choices)}


def list_of(item: Schema, *, at_least: int = 0) -> Schema:
    return {"type": "array", "items": item, **({"minItems": at_least} if at_least else {})}


def map_of(value: Schema, *, keys: str | None = None) -> Schema:
    if keys is None:
        return {"type": "object", "additionalProperties": value}
    return {"type": "object", "patternProperties": {f"^{keys}$": value}, "additionalProperties": False}


def record(*required: str, **properties: Schema) -> Schema:
    """An object with only these properties."""
    return {
        "type": "object",
        "additionalProperties": False,
        "properties": properties,
        **({"required": list(required)} if required else {}),
    }


def nullable(schema: Schema) -> Schema:
    """Also allows null, with which a component drops an inherited value."""
    types = schema["type"] if isinstance(schema["type"], list) else [schema["type"]]
    return {**schema, "type": [*types, "null"]}


def ref(name: str) -> Schema:
    return {"$ref": f"#/definitions/{name}"}


def left_out(advice: str) -> Schema:
    """Refuses a key. Helm then prints "value must be 'left out: ADVICE'"."""
    return {"const": f"left out: {advice}"}


def at(path: str, schema: Schema, *, required: bool = True) -> Schema:
    """Applies a schema to the value at a dotted path."""
    for key in reversed(path.split(".")):
        schema = {"properties": {key: schema}, **({"required": [key]} if required else {})}
    return schema


def present(paths: Iterable[str]) -> Schema:
    """Requires a value at each dotted path."""
    inner: dict[str, list[str]] = {}
    for path in paths:
        key, _, rest = path.partition(".")
        inner.setdefault(key, []).extend([rest] if rest else [])
    properties = {key: present(rests) for key, rests in inner.items() if rests}
    return {"required": list(inner), **({"properties": properties} if properties else {})}


def enabled(path: str) -> Schema:
    return at(f"{path}.enabled", {"const": True})


def filled(path: str) -> Schema:
    return at(path, {"minLength": 1, "minProperties": 1})


def rule(condition: Schema, *consequences: Schema) -> Schema:
    return {"if": condition, "then": {"allOf": list(consequences)}}


def duration(low: float, high: float) -> Schema:
    """A number, or a duration in the units that the templates can add up."""
    return {
        **text(rf"{NUMBER}|({NUMBER}(ms|s|m|h|d))+"),
        "type": ["number", "string"],
        "minimum": low,
        "maximum": high,
    }


def setting(field: dataclasses.Field[Any]) -> Schema:
    """Returns the schema of one of Rota's settings. `--set` passes a decimal number as a string."""
    name, allowed = field.name, field.metadata["allowed"]
    if typing.get_origin(field.type) is typing.Literal:
        return one_of(*typing.get_args(field.type))
    if name == "fork":
        return {"enum": [True, False, "always"]}
    if field.type is bool:
        return BOOLEAN
    if not (limits := re.fullmatch(r"([\d,.]+) to ([\d,.]+)", allowed)):
        return {"type": ["string", "number", "boolean", "array"], "items": TEXT} if is_list(field) else SCALAR
    low, high = (json.loads(limit.replace(",", "")) for limit in limits.groups())
    if name.endswith("stop_grace_s"):
        return duration(low, high)
    kind = "integer" if int in (field.type, *typing.get_args(field.type)) else "number"
    digits = "[0-9]+" if kind == "integer" else NUMBER
    with_unit = rf"|({NUMBER} ?[A-Za-z]+ ?)+" if name in DURATIONS or name.endswith("_mib") else ""
    number = {**text(digits + with_unit), "type": [kind, "string"], "minimum": low, "maximum": high}
    return map_of(number) if name in LIMIT_TABLES else number


def is_list(field: dataclasses.Field[Any]) -> bool:
    return "comma-separated" in field.metadata["allowed"] or field.name == "webhook_allow_private"


def settings() -> Schema:
    return record(
        **{
            field.name: left_out(REFUSED[field.name]) if field.name in REFUSED else setting(field)
            for field in dataclasses.fields(Settings)
            if "allowed" in field.metadata
        }
        | {"schema": text("[a-z_][a-z0-9_]{0,40}"), "objects": text("(s3://|folder:).+")}
    )


def pod_definitions() -> dict[str, Schema]:
    """Returns the keys that all pods have. The API server checks what is deeper inside Kubernetes' own types."""
    quantities = nullable(
        map_of(nullable({**text(rf"{NUMBER}(m|k|[KMGTPE]i|[MGTPE])?"), "type": ["string", "number"], "minimum": 0}))
    )
    number, flag, name, table = (nullable(item) for item in (whole(0, 2**31 - 1), BOOLEAN, TEXT, ANY_MAP))
    identity = {
        "runAsNonRoot": flag,
        "runAsUser": number,
        "runAsGroup": number,
        "seccompProfile": table,
        "seLinuxOptions": table,
        "appArmorProfile": table,
    }
    count = {**text("[0-9]{1,3}%"), "type": ["integer", "string"], "minimum": 0}
    probe = record(
        initialDelaySeconds=whole(0), periodSeconds=whole(1), timeoutSeconds=whole(1), failureThreshold=whole(1)
    )
    container = {
        **ANY_MAP,
        "required": ["name", "image"],
        "properties": {"name": text("[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?"), "image": TEXT, "securityContext": ANY_MAP},
    }
    return {
        "image": record(
            # A port belongs to the registry's host, so no colon follows the last slash.
            repository=text(r"([^\s/@]+/)*[a-z0-9._-]+", optional=True),
            tag={**text(r"\w[\w.-]{0,127}", optional=True), "type": ["string", "number"], "minimum": 0},
            digest=text("sha256:[0-9a-f]{64}", optional=True),
            pullPolicy=one_of("Always", "IfNotPresent", "Never"),
        ),
        "resources": record(requests=quantities, limits=quantities, claims=list_of(ANY_MAP)),
        "nodeSelector": ref("labels"),
        "tolerations": list_of(
            record(
                key=TEXT,
                operator=one_of("Exists", "Equal"),
                value=TEXT,
                effect=one_of("", "NoSchedule", "PreferNoSchedule", "NoExecute"),
                tolerationSeconds={"type": "integer"},
            )
        ),
        "affinity": record(nodeAffinity=ANY_MAP, podAffinity=ANY_MAP, podAntiAffinity=ANY_MAP),
        "topologySpreadConstraints": list_of({**ANY_MAP, "required": ["maxSkew", "topologyKey", "whenUnsatisfiable"]}),
        "priorityClassName": TEXT,
        "podLabels": ref("labels"),
        "podAnnotations": ref("labels"),
        "podSecurityContext": record(
            **identity,
            fsGroup=number,
            fsGroupChangePolicy=name,
            seLinuxChangePolicy=name,
            supplementalGroups=list_of(number),
            supplementalGroupsPolicy=name,
            sysctls=list_of(ANY_MAP),
        ),
        "securityContext": record(
            **identity,
            allowPrivilegeEscalation=flag,
            readOnlyRootFilesystem=flag,
            privileged=flag,
            procMount=name,
            capabilities=nullable(record(add=list_of(TEXT), drop=list_of(TEXT))),
        ),
        "startupProbe": probe,
        "livenessProbe": probe,
        "readinessProbe": probe,
        "podDisruptionBudget": record(
            enabled=BOOLEAN,
            maxUnavailable=count,
            minAvailable=left_out("it blocks node drains while a workload has one pod, so use maxUnavailable"),
        ),
        "extraEnv": list_of(record("name", name=text(r"[^=\s]+"), value=SCALAR, valueFrom=ANY_MAP)),
        "extraEnvFrom": list_of(record(prefix=TEXT, secretRef=ANY_MAP, configMapRef=ANY_MAP)),
        "extraVolumes": list_of({**ANY_MAP, "required": ["name"]}),
        "extraVolumeMounts": list_of(
            record(
                "name",
                "mountPath",
                **dict.fromkeys(("name", "mountPath", "subPath", "subPathExpr", "mountPropagation"), TEXT),
                readOnly=BOOLEAN,
                recursiveReadOnly=TEXT,
            )
        ),
        "extraSidecars": list_of({"allOf": [container, at("restartPolicy", one_of("Always"), required=False)]}),
        "extraInitContainers": list_of(container),
    }


def exec_tables() -> dict[str, Schema]:
    """Returns the tables of exec.toml, without the keys that the chart sets."""
    name, seconds = "[A-Za-z_-][A-Za-z0-9_-]{0,63}", duration(0, 30 * 86_400)
    size = {**text(rf"{NUMBER} ?[A-Za-z]*"), "type": ["integer", "string"], "minimum": 0}
    service = record(
        "command",
        command=list_of({"type": ["string", "integer"]}, at_least=1),
        **dict.fromkeys(("args", "options", "accepts_env"), map_of(TEXT)),
        env=map_of(SCALAR),
        **dict.fromkeys(("inputs", "outputs"), list_of(TEXT)),
        success_codes=list_of(whole(0, 255)),
        waitgroup=TEXT,
        timeout_s=seconds,
        stall_s={**seconds, "type": ["number", "string", "boolean"]},
        grace_s=duration(0, 600),
        **dict.fromkeys(("memory_max", "stdout_max", "stderr_max", "input_max", "output_max"), size),
    )
    server = record(
        "drain_s",
        listen=left_out("the chart sets it"),
        token=left_out("use secrets.exec_token"),
        **dict.fromkeys(("tls_cert", "tls_key"), left_out("the chart's exec servers use plain HTTP")),
        scratch=TEXT,
        state=TEXT,
        drain_s=duration(0, 86_400),
        offer_timeout_s=duration(0.05, 600),
        frame_bytes_max=size,
        fast_reserve=BOOLEAN,
        fair_by=one_of("connection", "tenant"),
        weights=map_of(whole(1, 1000)),
        weight_max=whole(1, 1000),
        floor=whole(2, 1000),
        pipe_hosts=list_of(TEXT),
    )
    return {
        "services": map_of(service, keys=name),
        "waitgroups": map_of(record("processes", processes=whole(1, 10_000)), keys=name),
        "server": server,
    }


def combinations() -> list[Schema]:
    """Returns what each optional part needs."""
    pool_url = filled("runners.gatewayUrl")
    scaled_pool = {"allOf": [enabled("runners"), enabled("runners.autoscaling")]}
    return [
        rule(filled("databases"), at("database.secretName", one_of(""), required=False)),
        rule(enabled("execServers"), at("secrets.exec_token", {}), filled("execServers.services")),
        rule(enabled("gateway"), at("secrets.gateway_token", {}), at("secrets.gateway_key", {})),
        rule(enabled("gateway"), at("settings.objects", {})),
        rule(enabled("runners"), at("secrets.runner_credential", {}), {"anyOf": [enabled("gateway"), pool_url]}),
        rule(
            scaled_pool,
            {"anyOf": [enabled("gateway"), filled("runners.autoscaling.url")]},
            {"anyOf": [at("secrets.metrics_token", {}), at("secrets.gateway_token", {})]},
        ),
        rule(at("secrets.objects_key_id", {}), at("secrets.objects_secret", {})),
        rule(at("secrets.objects_secret", {}), at("secrets.objects_key_id", {})),
        rule(enabled("metrics"), at("secrets.metrics_token", {})),
        rule(enabled("metrics.podMonitor"), enabled("metrics")),
        rule(enabled("ingress"), {"anyOf": [filled("ingress.consoleHost"), filled("ingress.gatewayHost")]}),
        rule({"allOf": [enabled("ingress"), filled("ingress.consoleHost")]}, enabled("console")),
        rule({"allOf": [enabled("ingress"), filled("ingress.gatewayHost")]}, enabled("gateway")),
    ]


def schema() -> Schema:
    pods = pod_definitions()
    name, key, role = text(DNS_NAME, optional=True), text(r"[\w.-]+", optional=True), "[a-z0-9_-]{1,50}"
    inherited = {pod_key: ref(pod_key) for pod_key in pods}
    job = inherited | {"enabled": BOOLEAN, "serviceAccountName": name, "settings": ref("ownSettings")}
    pod = job | {"replicas": whole(0), "terminationGracePeriodSeconds": whole(1)}
    deployment = pod | {"strategy": record(type=one_of("RollingUpdate", "Recreate"), rollingUpdate=ANY_MAP)}
    scaling = {
        "enabled": BOOLEAN,
        "minReplicas": whole(0),
        "maxReplicas": whole(1),
        "pollingInterval": whole(1),
        "cooldownPeriod": whole(0),
        "behavior": record(scaleUp=ANY_MAP, scaleDown=ANY_MAP),
    }
    worker = record(
        **deployment,
        roles=list_of(text(role), at_least=1) | {"uniqueItems": True},
        queues=list_of(text("[a-z0-9_.:@/-]{1,100}") | {"not": {"const": "all"}}, at_least=1) | {"uniqueItems": True},
        command=one_of("rota", "celery"),
        args=list_of({"type": ["string", "number"]}),
        processes=whole(1, 64),
        autoscaling=record(**scaling, jobsPerReplica=whole(1), kinds=list_of(text(".{1,200}"), at_least=1)),
    )
    database = dict.fromkeys(("secretKey", "listenKey", "replicaKey", "migrationKey", "kedaKey"), key)
    peers = list_of(record(podSelector=ANY_MAP, namespaceSelector=ANY_MAP, ipBlock=ANY_MAP) | {"minProperties": 1})
    labels = ref("labels")
    service = record(annotations=labels)
    values = record(
        **inherited,
        imagePullSecrets=list_of({**record("name", name=TEXT), "type": ["object", "string"]}),
        app=text(r"[^\s:]+(:[^\s:]+)?", optional=True),
        database=record(secretName=name, **database),
        databases=map_of(
            record("secretName", secretName=text(DNS_NAME), **database), keys="[a-z0-9]([a-z0-9_]{0,38}[a-z0-9])?"
        ),
        secrets=record(**dict.fromkeys(SECRETS, ref("secret"))),
        settings=ref("settings"),
        worker=ref("worker"),
        workers=map_of(ref("worker"), keys="[a-z0-9]([a-z0-9_-]{0,48}[a-z0-9])?"),
        console=record(
            **deployment, service=record(type=one_of("ClusterIP", "NodePort", "LoadBalancer"), annotations=labels)
        ),
        execServers=record(**deployment, **exec_tables(), service=service),
        gateway=record(**pod, database=TEXT, service=service, headlessService=service),
        runners=record(
            **deployment,
            gatewayUrl=text(r"wss?://\S+", optional=True),
            containerRuntime=one_of("none", "podman", "bubblewrap"),
            autoscaling=record(**scaling, url=text(r"https?://\S+")),
        ),
        migration=record(**job, waitSeconds=whole(0, 86_400), backoffLimit=whole(0), annotations=labels),
        ingress=record(
            enabled=BOOLEAN,
            **dict.fromkeys(("className", "consoleHost", "gatewayHost"), name),
            annotations=labels,
            tls=list_of(record(secretName=name, hosts=list_of(TEXT))),
        ),
        metrics=record(
            enabled=BOOLEAN,
            podMonitor=record(enabled=BOOLEAN, interval=text("([0-9]+[hms])+"), labels=labels),
            prometheusRule=record(enabled=BOOLEAN, labels=labels),
            dashboard=record(enabled=BOOLEAN, labels=labels, annotations=labels),
        ),
        networkPolicy=record(
            enabled=BOOLEAN,
            **dict.fromkeys(("clients", "ingressControllers", "prometheus", "keda"), ref("peers")),
            runnerPublicHttps=BOOLEAN,
            runnerEgress=list_of(record(to=ref("peers"), ports=list_of(ANY_MAP))),
        ),
        serviceAccount=record(create=BOOLEAN, name=name, annotations=labels),
        listenAddress=one_of("0.0.0.0", "::"),  # noqa: S104 - a pod's own interfaces
        nameOverride=name,
        fullnameOverride=name,
        commonLabels=labels,
        # A parent chart passes these two to its dependencies.
        **{"global": ANY_MAP, "enabled": BOOLEAN},
    )
    shared = {"properties": dict.fromkeys(SHARED, left_out("set it for all components, in the top-level settings"))}
    return {
        "$schema": "http://json-schema.org/draft-07/schema#",
        "$comment": "Generated by tools/chart_schema.py. Do not edit.",
        **values,
        "allOf": [*combinations(), present(NEVER_NULL)],
        "definitions": {
            **pods,
            "labels": map_of(SCALAR),
            "peers": peers,
            "secret": record("secretName", secretName=text(DNS_NAME), secretKey=key),
            "settings": settings(),
            "ownSettings": {"allOf": [ref("settings"), shared]},
            "worker": worker,
        },
    }


def file_text() -> str:
    return json.dumps(schema(), indent=2) + "\n"


if __name__ == "__main__":
    (Path(__file__).parent.parent / NAME).write_text(file_text(), encoding="utf-8")
