# SPDX-License-Identifier: Apache-2.0
#
# Puts the gateways behind Amazon's Network Load Balancer. Give it to helm with a second -f. It needs the AWS Load
# Balancer Controller, version 2.4 or newer.
#
# NOT RUN on Amazon: these values follow that controller's documentation, and are only known to render.

gateway:
  service:
    type: LoadBalancer
    loadBalancerClass: service.k8s.aws/nlb
    annotations:
      service.beta.kubernetes.io/aws-load-balancer-scheme: internal # or internet-facing
      # The gateways then see the clients' addresses. Do not turn on the PROXY protocol with this type.
      service.beta.kubernetes.io/aws-load-balancer-nlb-target-type: instance
      # A connector must reach the gateways of all zones.
      service.beta.kubernetes.io/aws-load-balancer-attributes: load_balancing.cross_zone.enabled=true
      # Otherwise the balancer cuts the connections of a gateway that drains.
      service.beta.kubernetes.io/aws-load-balancer-target-group-attributes: >-
        target_health_state.unhealthy.connection_termination.enabled=false
