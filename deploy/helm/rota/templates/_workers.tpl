{{/* How a worker's pod starts and stops. Each template completes a component. */}}

{{- define "rota.workerCommand" -}}
{{- $args := list "worker" "--processes" (include "rota.text" .values.processes) -}}
{{- if eq (.values.command | default "rota") "celery" -}}
{{- if gt (int .values.processes) 1 -}}
{{- fail (printf "%s.processes does not apply to celery worker. Use settings.concurrency or replicas." .key) -}}
{{- end -}}
{{- $_ := set . "command" (list "python3" "-P" "-m" "rota.cli.celery_init") -}}
{{- $app := required "app is required for celery worker: set it to your Celery app, such as shop.celery:app." .root.Values.app -}}
{{- $args = list "--app" $app "worker" "--loglevel" (.values.settings.log_level | default "info") -}}
{{- with .values.settings.concurrency -}}
{{- $args = concat $args (list "--concurrency" (include "rota.text" .)) -}}
{{- end -}}
{{- end -}}
{{- range .values.args -}}
{{- if regexMatch "^(-Q|-X|--queue|--exclude-queues|--role)" (toString .) -}}
{{- fail (printf "%s.args has %s. Use the entry's queues instead." $.key .) -}}
{{- end -}}
{{- $args = append $args (include "rota.text" .) -}}
{{- end -}}
{{- $_ := set . "args" $args -}}
{{- end -}}

{{/*
Only the worker knows its default stop_grace_s: 25 seconds, or an hour for a Celery app. It exits when it has drained,
so by default the pod allows for the setting's maximum.
*/}}
{{- define "rota.workerGrace" -}}
{{- $grace := 3600 -}}
{{- if hasKey .values.settings "stop_grace_s" -}}
{{- $grace = include "rota.seconds" .values.settings.stop_grace_s -}}
{{- else if .values.terminationGracePeriodSeconds -}}
{{- /* Neither a Celery app nor a rota.toml in the image may make the drain outlast the pod. */ -}}
{{- $available := sub .values.terminationGracePeriodSeconds 35 | min $grace -}}
{{- $grace = 25 -}}
{{- include "rota.addSettings" (list . (dict "stop_grace_s" $grace)) -}}
{{- $_ := set .env "_ROTA_CHART_GRACE_S" (dict "value" (max $grace $available | toString)) -}}
{{- else -}}
{{- /* Process 1 ignores a SIGTERM that arrives while Python starts, and would then work for the whole hour. */ -}}
{{- $_ := set . "preStopSeconds" 5 -}}
{{- /* A process that fails these probes is stuck, and would not react to SIGTERM either. */ -}}
{{- range list "startupProbe" "livenessProbe" -}}
{{- $_ := set $.values . (merge (dict "terminationGracePeriodSeconds" 60) (get $.values . | default dict)) -}}
{{- end -}}
{{- end -}}
{{- /* The supervisor kills a worker process 20 seconds after stop_grace_s. */ -}}
{{- $_ := set . "stopSeconds" (add $grace 20) -}}
{{- end -}}
