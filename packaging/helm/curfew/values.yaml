# SPDX-License-Identifier: Apache-2.0
#
# Enable gateway, connector, or both; see docs/guides/kubernetes.md.

enabled: true # for a parent chart's condition; this chart doesn't read it

image: "" # required; include the tag or digest
imagePullPolicy: IfNotPresent
imagePullSecrets: [] # such as {name: registry}

gateway:
  enabled: false
  # Decrease it by one at a time, and remove each deleted pod from the cluster; see docs/guides/kubernetes.md.
  replicas: 3 # at least 2; each needs its own Kubernetes node
  # The agents' configuration, which must include url; see docs/reference/configuration.md. The chart sets name, listen,
  # metrics, the directories, and how the cluster forms. Quote IDs, or Helm will treat 0123 and 1.10 as numbers.
  # With three or more replicas, a gateway pod that can't reach a majority stops all services that don't have
  # partition: available.
  config: {}
  # If false, changing config doesn't restart the pods. Run curfew reload in each one after the kubelet updates the file.
  restartOnChange: true
  secrets: [] # names of Secrets; config can refer to each of their keys as a file
  # A ServiceAccount for users' kubectl; see docs/guides/kubectl.md. config can then refer to kube.token and kube-ca.pem.
  serviceAccountName: ""
  # A Secret whose cluster-secret key has at least 32 random characters. By default, the chart creates and keeps one.
  # With helm template, as in Argo CD, the chart can't see its existing Secret, so you must provide your own.
  clusterSecret: ""
  # The pods listen on their nodes' host network.
  listenAddress: 0.0.0.0 # "[::]" for nodes with IPv6
  port: 8443
  clusterPort: 7947 # UDP, between the gateway pods; MetalLB uses 7946
  clusterDomain: cluster.local
  service:
    type: LoadBalancer # or NodePort, ClusterIP
    port: 0 # 0: the port in url
    nodePort: 0 # 0: any
    annotations: {}
    loadBalancerClass: "" # default: the cluster's default class; values-aws-nlb.yaml has an example
    loadBalancerSourceRanges: [] # these don't protect the port on the nodes themselves
  storage: # for sessions, locks, and the audit log; Kubernetes won't let you change these later
    size: 4Gi
    className: "" # default: the cluster's default class
  metrics:
    enabled: false # unauthenticated: anyone who can reach a node's port can read them
    port: 9464
  podMonitor: # for the Prometheus Operator; requires metrics
    enabled: false
    labels: {}
  terminationGracePeriodSeconds: 60 # at least 20 more than limits.drain_timeout
  resources:
    requests: {cpu: 100m, memory: 128Mi} # no limits: a throttled or killed agent drops connections
  env: []
  podAnnotations: {}
  nodeSelector: {}
  affinity: {}
  tolerations: []
  priorityClassName: ""

connector:
  enabled: false
  replicas: 2
  tokenSecret: curfew-connector # a Secret whose token key holds the output of: curfew cluster token --connector NAME
  allow: [] # required: each HOST:PORT that the gateway pods are allowed to reach
  readyPort: 8080 # the pod's readiness probe port; 0: none, for an image without --ready-listen
  runAsUser: 28444 # null lets OpenShift choose
  resources:
    requests: {cpu: 10m, memory: 32Mi}
  env: [] # such as {name: HTTPS_PROXY, value: ...}
  podAnnotations: {}
  nodeSelector: {}
  affinity: {}
  tolerations: []
  priorityClassName: ""
