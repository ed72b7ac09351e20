{{- /* SPDX-License-Identifier: Apache-2.0 */}}
{{- /* What values.schema.json cannot check, or not with a useful message. */}}
{{- $g := .Values.gateway }}
{{- if not (or $g.enabled .Values.connector.enabled) }}
  {{- fail "nothing to install: set gateway.enabled, connector.enabled, or both" }}
{{- end }}
{{- if not .Values.image }}
  {{- fail "set image, such as registry.example.com/curfew:1.0" }}
{{- end }}

{{- if $g.enabled }}
  {{- if not (regexMatch "^[a-z][a-z0-9-]{0,43}$" .Release.Name) }}
    {{- fail "the release name must start with a letter and have at most 44 letters, digits, and hyphens" }}
  {{- end }}
  {{- if not (hasPrefix "https://" (toString $g.config.url)) }}
    {{- fail "set gateway.config.url to the Service's address, such as https://curfew.example.com:8443" }}
  {{- end }}
  {{- range keys (pick $g.config "name" "listen" "metrics" "metrics_public" "state" "run" "user" "control_socket") }}
    {{- fail (printf "delete gateway.config.%s: the chart sets it; see values.yaml for the ports" .) }}
  {{- end }}
  {{- range keys (pick (default dict $g.config.cluster) "listen" "advertise" "seeds" "size" "secret_file" "token_file"
    "serve_removed") }}
    {{- fail (printf "delete gateway.config.cluster.%s: the chart forms the cluster" .) }}
  {{- end }}
  {{- if and $g.service.nodePort (eq $g.service.type "ClusterIP") }}
    {{- fail "gateway.service.nodePort requires type NodePort or LoadBalancer" }}
  {{- end }}
  {{- if and $g.service.loadBalancerSourceRanges (ne $g.service.type "LoadBalancer") }}
    {{- fail "gateway.service.loadBalancerSourceRanges requires type LoadBalancer" }}
  {{- end }}
  {{- if and $g.service.loadBalancerClass (ne $g.service.type "LoadBalancer") }}
    {{- fail "gateway.service.loadBalancerClass requires type LoadBalancer" }}
  {{- end }}
  {{- include "curfew.checkNumbers" (list "gateway.config" $g.config) }}
  {{- if and $g.podMonitor.enabled (not $g.metrics.enabled) }}
    {{- fail "gateway.podMonitor requires gateway.metrics.enabled" }}
  {{- end }}
  {{- if and $g.metrics.enabled (eq (int $g.metrics.port) (int $g.port)) }}
    {{- fail "gateway.metrics.port must differ from gateway.port" }}
  {{- end }}
{{- end }}

{{- if .Values.connector.enabled }}
  {{- range .Values.connector.allow }}
    {{- if not (regexMatch "^[^ /]+:[0-9]+$" .) }}
      {{- fail (printf "connector.allow: %q is not HOST:PORT" .) }}
    {{- end }}
  {{- else }}
    {{- fail "set connector.allow to the addresses that the gateway pods may reach, such as db.prod.svc.cluster.local:5432" }}
  {{- end }}
{{- end }}
