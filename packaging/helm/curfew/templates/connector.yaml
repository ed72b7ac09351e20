{{- /* SPDX-License-Identifier: Apache-2.0 */}}
{{- if .Values.connector.enabled }}
{{- $c := .Values.connector }}
{{- $readyPort := int (dig "readyPort" 8080 $c) }}
{{- $part := list . "connector" }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ .Release.Name }}-connector
  {{- include "curfew.metadata" $part | nindent 2 }}
spec:
  replicas: {{ $c.replicas }}
  {{- if not $readyPort }}
  minReadySeconds: 45 # a connector that cannot join exits in this time, and the old pods stay
  {{- end }}
  strategy:
    rollingUpdate: {maxUnavailable: 0, maxSurge: 100%}
  selector:
    matchLabels:
      {{- include "curfew.selector" $part | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "curfew.selector" $part | nindent 8 }}
      annotations: {{ toJson $c.podAnnotations }}
    spec:
      {{- include "curfew.pod" $part | nindent 6 }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- include "curfew.selector" $part | nindent 14 }}
      containers:
        - name: connector
          image: {{ quote .Values.image }}
          imagePullPolicy: {{ .Values.imagePullPolicy }}
          terminationMessagePolicy: FallbackToLogsOnError
          args:
            - connector
            - --state=/var/lib/curfew/connector
            {{- range $c.allow }}
            - {{ printf "--allow=%s" . | quote }}
            {{- end }}
          {{- with $readyPort }}
            - --ready-listen=:{{ . }}
          readinessProbe:
            httpGet: {path: /readyz, port: {{ . }}}
            periodSeconds: 5
            timeoutSeconds: 5
          {{- end }}
          env:
            - {name: CURFEW_JOIN, valueFrom: {secretKeyRef: {name: {{ quote $c.tokenSecret }}, key: token}}}
            {{- range $c.env }}
            - {{ toJson . }}
            {{- end }}
          securityContext:
            runAsNonRoot: true
            {{- with $c.runAsUser }}
            runAsUser: {{ int . }}
            runAsGroup: {{ int . }}
            {{- end }}
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
            seccompProfile: {type: RuntimeDefault}
          resources: {{ toJson $c.resources }}
          volumeMounts:
            - {name: state, mountPath: /var/lib/curfew}
      volumes:
        - name: state
          emptyDir: {medium: Memory, sizeLimit: 8Mi}
{{- end }}
