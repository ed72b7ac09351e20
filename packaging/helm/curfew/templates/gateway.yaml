{{- /* SPDX-License-Identifier: Apache-2.0 */}}
{{- if .Values.gateway.enabled }}
{{- $g := .Values.gateway }}
{{- $part := list . "gateway" }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-gateway
  {{- include "curfew.metadata" $part | nindent 2 }}
data:
  curfew.yaml: |
    {{- include "curfew.config" . | nindent 4 }}
---
# A StatefulSet runs each name once, so a new gateway pod may remove the previous node with its name.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}-gateway
  {{- include "curfew.metadata" $part | nindent 2 }}
spec:
  replicas: {{ $g.replicas }}
  serviceName: {{ .Release.Name }}-members
  podManagementPolicy: Parallel # no gateway gets ready alone
  selector:
    matchLabels:
      {{- include "curfew.selector" $part | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "curfew.selector" $part | nindent 8 }}
      {{- /* Only a gateway that starts reads the cluster's size, so scaling restarts none. */}}
      {{- $config := include "curfew.config" . | fromYaml }}
      {{- $_ := unset $config.cluster "size" }}
      {{- $restart := dict "checksum/config" (toJson $config | sha256sum) }}
      annotations: {{ merge (ternary $restart dict $g.restartOnChange) (default dict $g.podAnnotations) | toJson }}
    spec:
      {{- include "curfew.pod" $part | nindent 6 }}
      {{- with $g.serviceAccountName }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      # packaging/kubernetes/curfew.yaml has the reason for each privilege and each directory of the node.
      hostNetwork: true
      hostUsers: true
      dnsPolicy: ClusterFirstWithHostNet
      terminationGracePeriodSeconds: {{ int $g.terminationGracePeriodSeconds }}
      containers:
        - name: curfew
          image: {{ quote .Values.image }}
          imagePullPolicy: {{ .Values.imagePullPolicy }}
          terminationMessagePolicy: FallbackToLogsOnError
          env:
            - {name: CURFEW_NODE_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: CURFEW_NODE_ADDRESS, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            {{- range $g.env }}
            - {{ toJson . }}
            {{- end }}
          ports: # of the node, so no node gets two gateways
            - {name: gateway, containerPort: {{ $g.port }}}
            - {name: cluster, containerPort: {{ $g.clusterPort }}, protocol: UDP}
            {{- if $g.metrics.enabled }}
            - {name: metrics, containerPort: {{ $g.metrics.port }}}
            {{- end }}
          securityContext:
            privileged: false
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            runAsUser: 0
            capabilities:
              drop: [ALL]
              add: [BPF, PERFMON, NET_ADMIN, NET_BIND_SERVICE, SETUID, SETGID, KILL, SYS_RESOURCE, CHOWN, DAC_OVERRIDE, FOWNER]
            seccompProfile: {type: Unconfined}
            appArmorProfile: {type: Unconfined}
            seLinuxOptions: {type: spc_t}
          resources: {{ toJson $g.resources }}
          lifecycle:
            preStop: {sleep: {seconds: 10}} # until load balancers have noticed
          readinessProbe:
            httpGet: {path: /readyz, port: gateway, scheme: HTTPS}
            periodSeconds: 5
            timeoutSeconds: 5
          livenessProbe:
            httpGet: {path: /healthz, port: gateway, scheme: HTTPS}
            initialDelaySeconds: 180
            periodSeconds: 30
            timeoutSeconds: 10
          volumeMounts:
            - {name: configuration, mountPath: /etc/curfew, readOnly: true}
            - {name: state, mountPath: /var/lib/curfew}
            - {name: run, mountPath: /run/curfew}
            - {name: bpf, mountPath: /sys/fs/bpf}
            - {name: cgroup, mountPath: /sys/fs/cgroup}
      volumes:
        - name: configuration
          projected:
            defaultMode: 0400
            sources:
              - configMap: {name: {{ .Release.Name }}-gateway}
              {{- range $g.secrets }}
              - secret: {name: {{ quote . }}}
              {{- end }}
              {{- if $g.serviceAccountName }}
              - serviceAccountToken: {path: kube.token}
              - configMap: {name: kube-root-ca.crt, items: [{key: ca.crt, path: kube-ca.pem}]}
              {{- end }}
              - secret:
                  name: {{ $g.clusterSecret | default (printf "%s-cluster" .Release.Name) | quote }}
                  items: [{key: cluster-secret, path: cluster-secret}]
        - name: run
          hostPath: {path: /run/curfew.{{ .Release.Namespace }}.{{ .Release.Name }}, type: DirectoryOrCreate}
        - name: bpf
          hostPath: {path: /sys/fs/bpf, type: Directory}
        - name: cgroup
          hostPath: {path: /sys/fs/cgroup, type: Directory}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: state
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $g.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ quote $g.storage.size }}}
{{- end }}
