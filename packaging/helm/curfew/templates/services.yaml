{{- /* SPDX-License-Identifier: Apache-2.0 */}}
{{- if .Values.gateway.enabled }}
{{- $service := .Values.gateway.service }}
{{- $part := list . "gateway" }}
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-gateway
  {{- include "curfew.metadata" $part | nindent 2 }}
  annotations: {{ toJson $service.annotations }}
spec:
  type: {{ $service.type }}
  {{- if ne $service.type "ClusterIP" }}
  externalTrafficPolicy: Local # keeps the addresses of clients
  {{- end }}
  {{- with $service.loadBalancerClass }}
  loadBalancerClass: {{ quote . }}
  {{- end }}
  {{- with $service.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  selector:
    {{- include "curfew.selector" $part | nindent 4 }}
  ports:
    - name: gateway
      {{- $ofURL := regexFind ":[0-9]+/?$" (toString .Values.gateway.config.url) | trimAll ":/" }}
      port: {{ coalesce $service.port $ofURL 443 }}
      targetPort: gateway
      {{- with $service.nodePort }}
      nodePort: {{ . }}
      {{- end }}
---
# The gateways find each other by this name.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-members
  {{- include "curfew.metadata" $part | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "curfew.selector" $part | nindent 4 }}
  ports:
    - {name: cluster, port: {{ .Values.gateway.clusterPort }}, protocol: UDP}
{{- end }}
