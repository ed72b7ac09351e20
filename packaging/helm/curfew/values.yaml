# SPDX-License-Identifier: Apache-2.0
#
# Enable gateway, connector or both; see docs/guides/kubernetes.md.

enabled: true # for the condition of a parent chart; this chart does not read it

image: "" # required, with its tag or digest
imagePullPolicy: IfNotPresent
imagePullSecrets: [] # such as {name: registry}

gateway:
  enabled: false
  replicas: 3 # at least 2; each needs a node of its own
  # The agents' configuration, with at least url: docs/reference/configuration.md. The chart sets name, listen, metrics,
  # the directories, and how the cluster forms. Put IDs in quotes, or Helm takes 0123 and 1.10 for numbers.
  # With three or more replicas, a gateway without a majority stops all services that lack partition: available.
  config: {}
  # false: a change of config restarts no pod. Run curfew reload in each, once the kubelet has updated the file.
  restartOnChange: true
  secrets: [] # names of Secrets; config can name each of their keys as a file
  # A ServiceAccount, for users' kubectl: docs/guides/kubectl.md. Config can then name kube.token and kube-ca.pem.
  serviceAccountName: ""
  # A Secret whose key cluster-secret has at least 32 random characters. Default: the chart makes one, and keeps it.
  # With helm template, as in Argo CD, the chart cannot see its earlier Secret, so you must name your own.
  clusterSecret: ""
  # The pods listen in the network of their nodes.
  listenAddress: 0.0.0.0 # "[::]" for nodes with IPv6
  port: 8443
  clusterPort: 7947 # UDP, between the gateways; MetalLB has 7946
  clusterDomain: cluster.local
  service:
    type: LoadBalancer # or NodePort, ClusterIP
    port: 0 # 0: that of url
    nodePort: 0 # 0: any
    annotations: {}
    loadBalancerClass: "" # default: that of the cluster; values-aws-nlb.yaml has an example
    loadBalancerSourceRanges: [] # they do not guard the nodes' own port
  storage: # for sessions, locks and the audit trail; Kubernetes refuses later changes here
    size: 4Gi
    className: "" # default: that of the cluster
  metrics:
    enabled: false # there is no sign-in: everybody who reaches a node's port can read them
    port: 9464
  podMonitor: # for the Prometheus Operator; needs metrics
    enabled: false
    labels: {}
  terminationGracePeriodSeconds: 60 # at least 20 more than limits.drain_timeout
  resources:
    requests: {cpu: 100m, memory: 128Mi} # no limits: a throttled or killed agent cuts connections
  env: []
  podAnnotations: {}
  nodeSelector: {}
  affinity: {}
  tolerations: []
  priorityClassName: ""

connector:
  enabled: false
  replicas: 2
  tokenSecret: curfew-connector # a Secret whose key token is from: curfew cluster token --connector NAME
  allow: [] # required: each HOST:PORT that the gateways may reach
  readyPort: 8080 # of the pod, for its readiness probe; 0: none, for an image that lacks --ready-listen
  runAsUser: 28444 # null lets OpenShift choose
  resources:
    requests: {cpu: 10m, memory: 32Mi}
  env: [] # such as {name: HTTPS_PROXY, value: ...}
  podAnnotations: {}
  nodeSelector: {}
  affinity: {}
  tolerations: []
  priorityClassName: ""
