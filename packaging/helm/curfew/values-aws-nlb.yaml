# SPDX-License-Identifier: Apache-2.0
#
# Puts the gateway pods behind Amazon's Network Load Balancer. Pass it to helm with a second -f. It requires the AWS
# Load Balancer Controller, version 2.4 or newer.
#
# NOT TESTED on Amazon: these values are based on the controller's documentation, and are only known to render.

gateway:
  service:
    type: LoadBalancer
    loadBalancerClass: service.k8s.aws/nlb
    annotations:
      service.beta.kubernetes.io/aws-load-balancer-scheme: internal # or internet-facing
      # This lets the gateway pods see client addresses. Don't enable the PROXY protocol with this type.
      service.beta.kubernetes.io/aws-load-balancer-nlb-target-type: instance
      # A connector must reach the gateway pods in every zone.
      service.beta.kubernetes.io/aws-load-balancer-attributes: load_balancing.cross_zone.enabled=true
      # Without this, the load balancer drops the connections of a draining gateway pod.
      service.beta.kubernetes.io/aws-load-balancer-target-group-attributes: >-
        target_health_state.unhealthy.connection_termination.enabled=false
