// SPDX-License-Identifier: Apache-2.0

package api

// ProtocolKubernetes is the Protocol of a service with the key kubernetes. It speaks HTTP, but only to a local port.
//
// A client that does not know it would run a command with the user's own kubeconfig. So such a service has
// Service.Missing, unless the request for the list has the parameter kubernetes=true.
const ProtocolKubernetes = "kubernetes"

// ALPNKubernetes is ALPNAccounts for a client that knows ProtocolKubernetes. Such a service refuses all other tunnels.
const ALPNKubernetes = "curfew-kubernetes"
