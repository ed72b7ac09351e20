{{- /* SPDX-License-Identifier: Apache-2.0 */}}
{{- if and .Values.gateway.enabled (not .Values.gateway.clusterSecret) }}
{{- $name := printf "%s-cluster" .Release.Name }}
{{- $earlier := lookup "v1" "Secret" .Release.Namespace $name | dig "data" "cluster-secret" "" }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  {{- include "curfew.metadata" (list . "gateway") | nindent 2 }}
  annotations:
    helm.sh/resource-policy: keep # like the volumes
# Each run of helm template generates a new secret, which Kubernetes must reject. In that case, set gateway.clusterSecret.
immutable: true
data:
  cluster-secret: {{ $earlier | default (randAlphaNum 48 | b64enc) | quote }}
{{- end }}
