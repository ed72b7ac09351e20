{{- /* SPDX-License-Identifier: Apache-2.0 */}}

{{- /* These take a list: the chart's context, and "gateway" or "connector". */}}

{{- define "curfew.selector" -}}
app.kubernetes.io/name: curfew
app.kubernetes.io/instance: {{ (first .).Release.Name | quote }}
app.kubernetes.io/component: {{ last . }}
{{- end }}

{{- define "curfew.metadata" -}}
namespace: {{ (first .).Release.Namespace | quote }}
labels:
  {{- include "curfew.selector" . | nindent 2 }}
  app.kubernetes.io/managed-by: {{ (first .).Release.Service }}
{{- end }}

{{- define "curfew.pod" -}}
{{- $part := get (first .).Values (last .) -}}
automountServiceAccountToken: false
enableServiceLinks: false
nodeSelector: {{ merge (dict "kubernetes.io/os" "linux") (default dict $part.nodeSelector) | toJson }}
{{- range $key, $value := pick $part "affinity" "tolerations" "priorityClassName" }}
{{- if $value }}
{{ $key }}: {{ toJson $value }}
{{- end }}
{{- end }}
{{- with (first .).Values.imagePullSecrets }}
imagePullSecrets: {{ toJson . }}
{{- end }}
{{- end }}

{{- /* The agents' configuration file. This takes the chart's context. */}}
{{- define "curfew.config" -}}
{{- $g := .Values.gateway }}
{{- $seed := printf "%s-members.%s.svc.%s:%v" .Release.Name .Release.Namespace $g.clusterDomain $g.clusterPort }}
{{- $cluster := dict "listen" (printf "%s:%v" $g.listenAddress $g.clusterPort) "seeds" (list $seed)
  "secret_file" "cluster-secret" "size" $g.replicas }}
{{- $own := dict "listen" (list (printf "%s:%v" $g.listenAddress $g.port)) "cluster" $cluster }}
{{- if $g.metrics.enabled }}
{{- $own = merge $own (dict "metrics" (printf "%s:%v" $g.listenAddress $g.metrics.port) "metrics_public" true) }}
{{- end }}
{{- mergeOverwrite (deepCopy $g.config) $own | toYaml }}
{{- end }}

{{- /* Fails if Helm may have rounded a number in a value. This takes a list: the value's path, and the value. */}}
{{- define "curfew.checkNumbers" -}}
{{- $path := first . }}
{{- $value := index . 1 }}
{{- if or (kindIs "map" $value) (kindIs "slice" $value) }}
  {{- range $key, $inner := $value }}
    {{- include "curfew.checkNumbers" (list (printf "%s.%v" $path $key) $inner) }}
  {{- end }}
{{- else if and (kindIs "float64" $value) (regexMatch "([0-9][.]?){16}|e" (toJson $value)) }}
  {{- fail (printf "put %s in quotes: Helm rounds numbers with more than 15 digits" $path) }}
{{- end }}
{{- end }}
