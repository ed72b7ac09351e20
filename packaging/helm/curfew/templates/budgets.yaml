{{- /* SPDX-License-Identifier: Apache-2.0 */}}
{{- range $name := list "gateway" "connector" }}
{{- if (get $.Values $name).enabled }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $.Release.Name }}-{{ $name }}
  {{- include "curfew.metadata" (list $ $name) | nindent 2 }}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow # a pod that crashes must not block the drain of its node
  selector:
    matchLabels:
      {{- include "curfew.selector" (list $ $name) | nindent 6 }}
{{- end }}
{{- end }}
