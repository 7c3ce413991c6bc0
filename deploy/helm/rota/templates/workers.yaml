{{- $names := dict }}
{{- range $group, $own := .Values.workers | default (dict "all" dict) }}
{{- if dig "enabled" $.Values.worker.enabled ($own | default dict) }}
{{- range $databaseName, $database := include "rota.databases" $ | fromJson }}
{{- $c := dict "root" $ "kind" "worker" "key" (empty $.Values.workers | ternary "worker" (printf "workers.%s" $group)) "layers" (list $.Values.worker $own) "suffix" (list "worker" $group $databaseName | compact | join "-") }}
{{- include "rota.component" $c }}
{{- if not (or $.Values.app (contains `"name":"DJANGO_SETTINGS_MODULE"` (toJson $c.values.extraEnv))) }}
{{- fail "app is required: set it to your rota.App or Celery app, such as shop:app. For Django, add DJANGO_SETTINGS_MODULE to extraEnv instead." }}
{{- end }}
{{- with get $names $c.name }}
{{- fail (printf "%s and %s would both be named %s. Rename one of them." . $c.key $c.name) }}
{{- end }}
{{- $_ := set $names $c.name $c.key }}
{{- $_ = set $c.selector "rota/workers" $group }}

{{- /* Beside queues, the role `all` selects nothing. It only overrides a role in the image's rota.toml. */}}
{{- $roles := $c.values.roles | default (list (empty $c.values.queues | ternary $group "all")) }}
{{- $queues := $c.values.queues | default $c.values.settings.queue | default list | join "," | nospace | splitList "," | compact }}
{{- include "rota.addProgram" $c }}
{{- include "rota.addSettings" (list $c (dict "role" $roles)) }}
{{- /* With this, rota.contrib.celery.worker.chart translates the roles to a Celery app's queues. */}}
{{- $_ = set $c.env "_ROTA_CHART" (dict "value" "1") }}
{{- with $queues }}
{{- include "rota.addSettings" (list $c (dict "queue" .)) }}
{{- $roles = concat (without $roles "all") . | uniq }}
{{- end }}
{{- with $databaseName }}
{{- $_ = set $c.selector "rota/database" . }}
{{- include "rota.addSettings" (list $c (dict "database" .)) }}
{{- end }}
{{- if $.Values.metrics.enabled }}
{{- $_ = set $c "ports" (dict "metrics" 8780) }}
{{- include "rota.addSettings" (list $c (dict "metrics_host" $.Values.listenAddress "metrics_port" 8780)) }}
{{- include "rota.addSecrets" (list $c "metrics_token") }}
{{- end }}
{{- include "rota.addSecrets" (list $c "webhook_proxy") }}
{{- include "rota.workerCommand" $c }}
{{- include "rota.workerGrace" $c }}
{{- include "rota.deployment" $c }}

{{- $scaling := $c.values.autoscaling }}
{{- if $scaling.enabled }}
{{- $function := "workers_needed" }}
{{- $target := $c.values.processes | int }}
{{- if or $scaling.jobsPerReplica $scaling.kinds }}
{{- $function = "demand" }}
{{- $limit := $c.values.settings.limit | default 10 }}
{{- $target = $scaling.jobsPerReplica | default (mul (min $limit ($c.values.settings.concurrency | default $limit)) $target) | int }}
{{- end }}
{{- $filter := printf "role => %s" (join "," $roles | replace "'" "''" | squote) }}
{{- if $scaling.kinds }}
{{- $kinds := list }}
{{- range $scaling.kinds }}
{{- $kinds = append $kinds (include "rota.sqlString" .) }}
{{- end }}
{{- $filter = printf "kinds => ARRAY[%s]%s" (join ", " $kinds) (empty $queues | ternary "" (print ", " $filter)) }}
{{- end }}
{{- $query := printf "SELECT %q.%s(%s, cap => %d)" ($c.values.settings.schema | default "rota") $function $filter (mul $target $scaling.maxReplicas | min 1000000000) }}
{{- $_ = set $c "trigger" (dict "type" "postgresql" "metadata" (dict "query" $query "targetQueryValue" (toString $target))) }}
{{- $_ = set $c "credential" (dict "parameter" "connection" "name" $database.secretName "key" ($database.kedaKey | default $database.secretKey)) }}
{{- include "rota.scaledObject" $c }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
