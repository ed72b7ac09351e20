// SPDX-License-Identifier: Apache-2.0

package main

var (
	inServerCert   = []string{"./agent/host/servercert"}
	inRenewalWatch = []string{"./agent/daemon/privileged", "-run", "RenewalWaits|UnusableFiles"}
	inRenewedKey   = []string{"./internal/client", "-run", "Authorit|RetiresTheOldKey"}
	inSuccessor    = []string{"./internal/client", "-run", "HandedOver|HandsTrustOver"}
)

// certificateMutants has the promises about the operator's certificates.
var certificateMutants = []mutant{
	{"certificates: files are used while they are written", "agent/daemon/privileged/renewalwatch.go",
		"case err == nil && settled:", "case err == nil && (settled || true):", inRenewalWatch},
	{"certificates: a chain may lose its end", "agent/host/servercert/pair.go",
		"len(cert.Certificate) < len(was.Certificate)", "len(was.Certificate) < 0", inServerCert},
	{"certificates: a renewal undoes a late reload", "agent/daemon/enforcer/reload.go",
		"if w.overtaken(o) {", "if false {", []string{"./agent/daemon/enforcer", "-run", "LateReload"}},
	{"certificates: a new proxy process forgets the renewal", "agent/gateway/certificates/certificates.go",
		"\tuse, err := c.Prepare(c.initial)\n",
		"\tfirst := *c.initial\n\tfirst.Renewal = nil\n\tuse, err := c.Prepare(&first)\n",
		[]string{"./test/suites/certificates", "-run", "OutlastsACrash"}},
	{"certificates: tunnels get that of the service's name", "agent/host/servercert/choice.go",
		"if !tunnelhello.IsTunnel(hello) {", "if !tunnelhello.IsTunnel(hello) || true {", inServerCert},
	{"certificates: ca.pem has the authorities of all", "agent/host/servercert/authorities.go",
		"range s.current.Load().defaults", "range s.current.Load().all", inServerCert},
	{"certificates: a stored authority vouches for any host", "internal/client/renewedkey.go",
		"DNSName: addr.Host(), ", "", inRenewedKey},
	{"certificates: an endorsed authority vouches for any host", "internal/trust/endorsement/endorsement.go",
		"DNSName: e.Host, ", "", inSuccessor},
	{"certificates: anybody can endorse a successor", "internal/client/successor.go",
		"e.Signer() == *endorser && ", "", inSuccessor},
	{"certificates: an old endorsement brings the old pin back", "internal/client/successor.go",
		"!t.hasSeenNewer(e) && ", "", inSuccessor},
}
