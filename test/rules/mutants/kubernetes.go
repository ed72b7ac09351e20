// SPDX-License-Identifier: Apache-2.0

package main

var atCluster = []string{"./proxy", "-run", "Cluster"}

func withAPIServer(test string) []string {
	return []string{"./test/suites/kubernetes", "-run", "/" + test}
}

// kubernetes has the promises about the key kubernetes.
var kubernetes = []mutant{
	{"a provider names a group of Kubernetes", "proxy/web/kubernetes.go",
		"prefix+clusterName(group)", "clusterName(group)", inWebSettings},
	{"kubectl's --as passes to Kubernetes", "proxy/web/kubernetes.go",
		"maps.Keys(r.Header)), isImpersonation) {", "maps.Keys(r.Header)), isImpersonation) && false {", atCluster},
	{"a rebound name reaches Kubernetes", "proxy/web/kubernetes.go", " || !hasFixedHost(r):", ":", atCluster},
	{"a shared port reaches Kubernetes", "proxy/browser.go", "&& !b.forCluster {", "&& false {", atCluster},
	{"a Mac shares the port of Kubernetes", "internal/client/owner.go",
		"return ownerCheckByList(tcp, service)", "_ = tcp\n\t\treturn func() error { return nil }",
		[]string{"./internal/client", "-run", "MacKeepsOthers"}},
	{"Helm goes to another Kubernetes", "internal/client/kubernetes.go",
		`"HELM_KUBEAPISERVER", `, "", withAPIServer("own_kubeconfig")},
	{"a download from Kubernetes is idle", "proxy/web/clusterstream.go",
		"s.meter.client && s.download.Add", "false && s.download.Add", withAPIServer("idle/slow_cp")},
	{"the pings of Kubernetes are payload", "proxy/web/clusterstream.go",
		"if f.head[0]&controlBit == 0 {", "if true {", inWebSettings},
	{"a revocation does not name the clusters", "agent/gateway/catalog/grants.go",
		"clusters = append(clusters, s.Name)", "", withAPIServer("grant")},
	{"heartbeats through Kubernetes are activity", "proxy/web/clusterstream.go",
		"!s.sent.isSPDY ||", "true ||", inWebSettings},
}
