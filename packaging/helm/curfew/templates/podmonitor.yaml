{{- /* SPDX-License-Identifier: Apache-2.0 */}}
{{- if and .Values.gateway.enabled .Values.gateway.podMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ .Release.Name }}-gateway
  {{- $metadata := include "curfew.metadata" (list . "gateway") | fromYaml }}
  {{- mergeOverwrite $metadata (pick .Values.gateway.podMonitor "labels") | toYaml | nindent 2 }}
spec:
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels:
      {{- include "curfew.selector" (list . "gateway") | nindent 6 }}
  podMetricsEndpoints:
    - port: metrics
{{- end }}
