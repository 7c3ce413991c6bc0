{{/*
The pod template of a component. Besides the keys in _components.tpl, it reads:

  command           replaces the image's entry point, `rota`
  args              its arguments
  ports             container ports by name, besides the health port
  stopSeconds       how long the process may take to exit after SIGTERM
  preStopSeconds    how long it keeps serving before SIGTERM, while Services stop sending it traffic
  volumes           the chart's own volumes, each with its `mountPath`
  annotations       the chart's own annotations
*/}}
{{- define "rota.pod" -}}
{{- $values := .values -}}
{{- $top := .root.Values -}}
{{- $isService := ne .kind "migration" -}}
{{- if $isService -}}
{{- include "rota.addSettings" (list . (dict "health_host" $top.listenAddress "health_port" 8790)) -}}
{{- end -}}
{{- /* Without its DSN, Rota would use the database of DATABASE_URL, the PG* variables or Django, which may be another one. */ -}}
{{- if not (or $values.extraEnvFrom (regexMatch `"name":"(DATABASE_URL|PG|DJANGO_SETTINGS_MODULE)` (toJson $values.extraEnv))) -}}
{{- include "rota.startWithout" (list . "ROTA_DSN") -}}
{{- end -}}
{{- $volumes := dict "/tmp" (dict "name" "tmp" "emptyDir" dict) -}}
{{- range .volumes -}}
{{- $_ := set $volumes .mountPath (omit . "mountPath") -}}
{{- end -}}
{{- range $values.extraVolumeMounts -}}
{{- $_ := unset $volumes (clean .mountPath) -}}
{{- end -}}
metadata:
  labels:
    {{- include "rota.labels" (list .root .kind .selector $values.podLabels) | nindent 4 }}
  {{- with merge dict (.annotations | default dict) ($values.podAnnotations | default dict) }}
  annotations:
    {{- include "rota.textMap" . | nindent 4 }}
  {{- end }}
spec:
  {{- /* The migration runs before Helm creates the service account. Exec servers and runners must not have its rights. */}}
  {{- $shared := or (has .kind (list "worker" "console" "gateway")) (and (not $isService) (not $top.serviceAccount.create)) }}
  serviceAccountName: {{ $values.serviceAccountName | default ($shared | ternary (include "rota.serviceAccountName" .root) "default") | quote }}
  automountServiceAccountToken: false
  enableServiceLinks: false
  {{- if $isService }}
  terminationGracePeriodSeconds: {{ include "rota.gracePeriod" . }}
  topologySpreadConstraints:
    {{- $spread := dict "maxSkew" 1 "topologyKey" "kubernetes.io/hostname" "whenUnsatisfiable" "ScheduleAnyway" }}
    {{- range $values.topologySpreadConstraints | default (list $spread) }}
    - {{ toYaml (.labelSelector | empty | ternary (set (deepCopy .) "labelSelector" (dict "matchLabels" $.selector)) .) | indent 6 | trim }}
    {{- end }}
  {{- else }}
  restartPolicy: Never
  {{- end }}
  {{- with $top.imagePullSecrets }}
  imagePullSecrets:
    {{- range . }}
    - name: {{ if kindIs "string" . }}{{ quote . }}{{ else }}{{ quote .name }}{{ end }}
    {{- end }}
  {{- end }}
  {{- with $values.nodeSelector }}
  nodeSelector:
    {{- include "rota.textMap" . | nindent 4 }}
  {{- end }}
  {{- range $key := list "tolerations" "affinity" "priorityClassName" }}
  {{- with get $values $key }}
  {{- dict $key . | toYaml | nindent 2 }}
  {{- end }}
  {{- end }}
  securityContext:
    {{- include "rota.withoutNulls" $values.podSecurityContext | nindent 4 }}
  {{- if or $values.extraSidecars $values.extraInitContainers }}
  initContainers:
    {{- include "rota.initContainers" . | nindent 4 }}
  {{- end }}
  containers:
    - name: {{ .kind }}
      image: {{ include "rota.image" $values.image | quote }}
      imagePullPolicy: {{ $values.image.pullPolicy | default "IfNotPresent" }}
      {{- with .command }}
      command: {{ toJson . }}
      {{- end }}
      args: {{ toJson .args }}
      env:
        {{- include "rota.env" . | trim | nindent 8 }}
      {{- with $values.extraEnvFrom }}
      envFrom:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- if $isService }}
      ports:
        {{- range $name, $port := merge (dict "health" 8790) (.ports | default dict) }}
        - {name: {{ $name }}, containerPort: {{ $port }}, protocol: TCP}
        {{- end }}
      {{- /* GKE's Ingress adopts a readiness probe only if it is on the serving port, and otherwise requests "/". */}}
      {{- $readyPort := has .kind (list "console" "gateway") | ternary "http" "health" }}
      {{- range $probe, $path := dict "startupProbe" "/healthz" "livenessProbe" "/healthz" "readinessProbe" "/readyz" }}
      {{ $probe }}:
        {{- merge (dict "httpGet" (dict "path" $path "port" (eq $probe "readinessProbe" | ternary $readyPort "health"))) (get $values $probe | default dict) | toYaml | nindent 8 }}
      {{- end }}
      {{- end }}
      {{- with .preStopSeconds }}
      lifecycle:
        preStop:
          sleep: {seconds: {{ . }}}
      {{- end }}
      resources:
        {{- include "rota.withoutNulls" $values.resources | nindent 8 }}
      securityContext:
        {{- include "rota.withoutNulls" $values.securityContext | nindent 8 }}
      volumeMounts:
        {{- range $path, $volume := $volumes }}
        - {name: {{ $volume.name }}, mountPath: {{ $path }}}
        {{- end }}
        {{- with $values.extraVolumeMounts }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumes:
    {{- range $volumes }}
    {{- list . | toYaml | nindent 4 }}
    {{- end }}
    {{- with $values.extraVolumes }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end -}}

{{/*
The sidecars, and then the init containers, which may need them. As an init container that always restarts, a sidecar
starts before Rota, stops after it, and does not keep a Job from completing.
*/}}
{{- define "rota.initContainers" -}}
{{- $containers := list -}}
{{- range .values.extraSidecars -}}
{{- $containers = append $containers (set (deepCopy .) "restartPolicy" "Always") -}}
{{- end -}}
{{- $containers = concat $containers (deepCopy .values.extraInitContainers) -}}
{{- $names := list .kind -}}
{{- range $containers -}}
{{- if has .name $names -}}
{{- fail (printf "%s would have two containers named %s. Rename one in extraSidecars or extraInitContainers." $.key .name) -}}
{{- end -}}
{{- $names = append $names .name -}}
{{- /* The component's own context may be privileged. */ -}}
{{- $context := mergeOverwrite (deepCopy ($.root.Values.securityContext | default dict)) (.securityContext | default dict) -}}
{{- $_ := set . "securityContext" (include "rota.withoutNulls" $context | fromYaml) -}}
{{- end -}}
{{- toYaml $containers -}}
{{- end -}}

{{/* A map without the keys that a component has set to null. */}}
{{- define "rota.withoutNulls" -}}
{{- $kept := dict -}}
{{- range $key, $value := . -}}
{{- if kindIs "map" $value -}}
{{- $_ := set $kept $key (include "rota.withoutNulls" $value | fromYaml) -}}
{{- else if not (kindIs "invalid" $value) -}}
{{- $_ := set $kept $key $value -}}
{{- end -}}
{{- end -}}
{{- toYaml $kept -}}
{{- end -}}

{{- define "rota.image" -}}
{{- $tag := kindIs "invalid" .tag | ternary "" (include "rota.text" .tag) -}}
{{- required "image.repository is required: set it to an image with Rota and your program." .repository -}}
{{- if not (or $tag .digest) }}{{ fail "image.tag or image.digest is required." }}{{ end -}}
{{- with $tag }}:{{ . }}{{ end -}}
{{- with .digest }}@{{ . }}{{ end -}}
{{- end -}}

{{- define "rota.gracePeriod" -}}
{{- $needed := add .stopSeconds (.preStopSeconds | default 0) -}}
{{- $given := .values.terminationGracePeriodSeconds -}}
{{- if kindIs "invalid" $given -}}
{{- add $needed 15 -}}
{{- else if le (int $given) $needed -}}
{{- fail (printf "%s.terminationGracePeriodSeconds is %d, but these pods may take %d seconds to stop. Raise it, or remove it to have it calculated." .key (int $given) $needed) -}}
{{- else -}}
{{- int $given -}}
{{- end -}}
{{- end -}}

{{/* The chart's variables, and then `extraEnv`, in which the last entry of a name wins. */}}
{{- define "rota.env" -}}
{{- $extra := dict -}}
{{- range .values.extraEnv -}}
{{- if hasKey $.env .name -}}
{{- fail (printf "extraEnv has %s, which the chart sets for %s. Remove it, and use the chart's values, such as settings or secrets." .name $.key) -}}
{{- end -}}
{{- $_ := set $extra .name (hasKey . "value" | ternary (dict "name" .name "value" (include "rota.text" .value)) .) -}}
{{- end -}}
{{- /* The names are sorted, so POD_NAME precedes the ROTA_ variables that refer to it. */ -}}
{{- range $name, $source := .env }}
- name: {{ $name }}
  {{- toYaml $source | nindent 2 }}
{{- end }}
{{- range .values.extraEnv }}
{{- with get $extra .name }}
{{ list . | toYaml }}
{{- $_ := unset $extra .name }}
{{- end }}
{{- end }}
{{- end -}}
