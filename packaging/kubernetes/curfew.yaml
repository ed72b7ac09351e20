# SPDX-License-Identifier: Apache-2.0
#
# Runs an agent on each node of a Kubernetes cluster (1.30 or newer); see README.md. Change the image and the configuration first.
#
#	kubectl apply -f curfew.yaml

apiVersion: v1
kind: Namespace
metadata:
  name: curfew
  labels:
    # The agent needs the node's network and some of its directories, which only this Pod Security Standards level allows.
    pod-security.kubernetes.io/enforce: privileged
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: curfew
  namespace: curfew
data:
  # All keys: docs/reference/configuration.md. To apply a change, run curfew reload in each pod.
  curfew.yaml: |
    # How browsers and clients reach the nodes: a name that resolves to all of them, or a load balancer that passes TCP through.
    url: https://curfew.example.com:8443
    listen: [0.0.0.0:8443]
    # The addresses of a load balancer that sends the PROXY protocol; see docs/guides/production.md.
    #trusted_proxies: [10.0.0.0/28]

    providers:
      - name: sso
        issuer: https://login.example.com
        client_id: curfew
        client_secret_file: client-secret # a key in the "curfew" Secret

    services:
      - name: db
        upstream: db.prod.svc.cluster.local:5432 # a Service in the cluster
        protocol: postgres
        allow: '"dba" in identity.groups'

    # The nodes form one cluster, so that a kill or a lock reaches all of them. Set size to the number of Linux nodes;
    # for a single node or an autoscaler, see the guide. cluster-secret is a key in the "curfew" Secret.
    cluster: {listen: 0.0.0.0:7947, seeds: [curfew-agents:7947], secret_file: cluster-secret, size: 3}

    # For Prometheus. Metrics are unauthenticated: anyone who can reach this port on a node can read them.
    #metrics: 0.0.0.0:9464
    #metrics_public: true
---
# The agents find each other by this name.
apiVersion: v1
kind: Service
metadata:
  name: curfew-agents
  namespace: curfew
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: curfew}
  ports:
    - {name: cluster, port: 7947, protocol: UDP}
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: curfew
  namespace: curfew
spec:
  selector:
    matchLabels: {app: curfew}
  updateStrategy:
    type: RollingUpdate # one node at a time
  template:
    metadata:
      labels: {app: curfew}
    spec:
      # Uses the node's network: clients connect to the node, and the agent closes connections in that network's kernel tables.
      hostNetwork: true
      dnsPolicy: ClusterFirstWithHostNet # with hostNetwork, the default policy can't resolve Services
      # A user namespace would take away the capabilities over the node's network and over BPF.
      hostUsers: true
      priorityClassName: system-node-critical
      nodeSelector: {kubernetes.io/os: linux}
      tolerations:
        - operator: Exists # every node, including the control plane
      automountServiceAccountToken: false # the agent doesn't use the Kubernetes API
      enableServiceLinks: false
      # Longer than limits.drain_timeout in the configuration, which gives connections time to close on their own.
      terminationGracePeriodSeconds: 60
      containers:
        - name: curfew
          image: registry.example.com/curfew:1.0
          ports:
            - {name: metrics, containerPort: 9464} # must match "metrics" in the configuration
          env:
            - name: CURFEW_NODE_ADDRESS # for the other agents; a node's name may not resolve
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - name: CURFEW_JOIN # a token from curfew cluster token, for new nodes in a cluster without secret_file
              valueFrom: {secretKeyRef: {name: curfew-join, key: token, optional: true}}
          securityContext:
            privileged: false
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            runAsUser: 0 # the process that talks to the network runs as user 28443
            capabilities:
              drop: [ALL]
              # The same as in packaging/curfew.service, which explains what they're for. SYS_ADMIN isn't needed.
              add: [BPF, PERFMON, NET_ADMIN, NET_BIND_SERVICE, SETUID, SETGID, KILL, SYS_RESOURCE, CHOWN, DAC_OVERRIDE, FOWNER]
            # Container runtimes' default profiles block things that the agent needs: seccomp blocks the clone3 system call
            # (and bpf in older versions), and AppArmor blocks writes to /sys/fs/bpf. The process that talks to the
            # network restricts itself with seccomp and Landlock.
            seccompProfile: {type: Unconfined}
            appArmorProfile: {type: Unconfined}
            seLinuxOptions: {type: spc_t} # for the node's directories; has no effect without SELinux
          resources:
            requests: {cpu: 100m, memory: 128Mi} # no limits: a throttled or killed agent drops connections
          readinessProbe: # the port must match "listen" in the configuration
            httpGet: {path: /readyz, port: 8443, scheme: HTTPS}
            periodSeconds: 5
            timeoutSeconds: 5
          # Any response is enough. If the process that talks to the network hangs, the agent replaces it automatically.
          livenessProbe:
            httpGet: {path: /healthz, port: 8443, scheme: HTTPS}
            initialDelaySeconds: 60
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
            defaultMode: 0400 # the agent rejects secrets that others can read
            sources:
              - configMap: {name: curfew}
              - secret: {name: curfew}
        # Sessions and the audit log, which outlive the pod.
        - name: state
          hostPath: {path: /var/lib/curfew, type: DirectoryOrCreate}
        # The key for the providers' tokens, which is only kept in memory: /run is empty after a reboot.
        - name: run
          hostPath: {path: /run/curfew, type: DirectoryOrCreate}
        # The BPF file system, where the gate stays while the agent restarts. systemd mounts it on the node; without systemd,
        # run this on the node: mount -t bpf bpf /sys/fs/bpf. A container could only mount it if it were privileged.
        - name: bpf
          hostPath: {path: /sys/fs/bpf, type: Directory}
        # The agent creates a cgroup below the container's for the process that talks to the network, and attaches the gate
        # to it. The container's own view of its cgroups is read-only.
        - name: cgroup
          hostPath: {path: /sys/fs/cgroup, type: Directory}
