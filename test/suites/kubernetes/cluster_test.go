// SPDX-License-Identifier: Apache-2.0

// Package kubernetes tests kubectl and Helm through Curfew, with a real API server and etcd. The kubelet is a stand-in:
// "make kubernetes" has real pods.
package kubernetes

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

func TestMain(m *testing.M) { harness.Main(m) }

// The programs from setup.sh.
const (
	programs     = "/opt/curfew-test-kubernetes/bin"
	helmPrograms = "/opt/curfew-test-helm/bin"
)

const guide = "docs/guides/kubectl.md"

// cluster has the account of the guide, and the running pod "shell".
type cluster struct {
	address string
	dir     string // has admin.conf, audit.log, and the files that the guide makes
}

// startCluster uses one key for everything, whose certificate is also that of the administrator.
func startCluster(t testing.TB) *cluster {
	peers.Need(t, programs+"/kube-apiserver", programs+"/etcd", helmPrograms+"/helm", "openssl")
	c := &cluster{address: fmt.Sprint("127.0.0.1:", peers.FreePort(t)), dir: t.TempDir()}
	c.administer(t, `openssl req -x509 -newkey rsa:2048 -nodes -subj /O=system:masters/CN=admin \
			-addext subjectAltName=IP:127.0.0.1 -keyout key.pem -out cert.pem
		kubectl config set-cluster own --server https://`+c.address+` --certificate-authority cert.pem --embed-certs
		kubectl config set-credentials own --client-certificate cert.pem --client-key key.pem --embed-certs
		kubectl config set-context own --cluster own --user own
		kubectl config use-context own`)
	kit.WriteFile(t, c.file("audit.yaml"), `{"apiVersion": "audit.k8s.io/v1", "kind": "Policy", "omitStages": ["RequestReceived"],
		"rules": [{"level": "Metadata", "users": ["system:serviceaccount:curfew:curfew"]}]}`)

	etcd := fmt.Sprint("127.0.0.1:", peers.FreePort(t))
	c.start(t, "etcd --unsafe-no-fsync --data-dir etcd --listen-client-urls http://%s --advertise-client-urls "+
		"http://%[1]s --listen-peer-urls http://127.0.0.1:%d", etcd, peers.FreePort(t)).WaitDial(t, etcd)

	// The cache for watches needs a newer etcd than conda-forge has.
	_, port, _ := strings.Cut(c.address, ":")
	c.start(t, "kube-apiserver --etcd-servers http://%s --watch-cache=false --bind-address 127.0.0.1 --secure-port %s "+
		"--advertise-address 127.0.0.1 --endpoint-reconciler-type none --service-cluster-ip-range 10.82.0.0/24 "+
		"--tls-cert-file cert.pem --tls-private-key-file key.pem --client-ca-file cert.pem --authorization-mode RBAC "+
		"--service-account-key-file cert.pem --service-account-signing-key-file key.pem "+
		"--service-account-issuer https://kubernetes.test --audit-policy-file audit.yaml --audit-log-path audit.log",
		etcd, port).WaitDial(t, c.address)
	c.await(t, "kubectl get --raw /readyz")

	c.start(t, "kube-controller-manager --kubeconfig admin.conf --leader-elect=false --secure-port 0 "+
		"--service-account-private-key-file key.pem --controllers serviceaccount-controller,"+
		"serviceaccount-token-controller,clusterrole-aggregation-controller")
	c.await(t, "kubectl get serviceaccount default && kubectl get clusterrole edit -o yaml | grep pods/exec")

	kit.WriteFile(t, c.file("rights.yaml"), kit.ManualBlocks(t, guide, "Set up the service", "yaml rights")[0])
	printed := c.administer(t, kit.ManualBlocks(t, guide, "Set up the service", "sh")[0])
	if !strings.HasSuffix(printed, "https://"+c.address) {
		t.Fatalf("the guide's commands do not end with the server's address:\n%s", printed)
	}

	c.addPod(t)
	return c
}

func (c *cluster) addPod(t testing.TB) {
	c.administer(t, fmt.Sprintf(`kubectl create -f - <<END
{"apiVersion": "v1", "kind": "Node", "metadata": {"name": "node"}, "status": {
  "addresses": [{"type": "InternalIP", "address": "127.0.0.1"}], "daemonEndpoints": {"kubeletEndpoint": {"Port": %d}}}}
END
		kubectl run shell --image shell --overrides '{"spec": {"nodeName": "node"}}'
		kubectl patch pod shell --subresource status -p '{"status": {"phase": "Running"}}'`, startKubelet(t)))
}

func (c *cluster) file(name string) string { return filepath.Join(c.dir, name) }

func (c *cluster) start(t testing.TB, format string, args ...any) *peers.Process {
	words := strings.Fields(fmt.Sprintf(format, args...))
	cmd := exec.Command(filepath.Join(programs, words[0]), words[1:]...)
	cmd.Dir = c.dir
	return peers.Start(t, cmd)
}

// script returns commands of the cluster's administrator.
func (c *cluster) script(commands string) *exec.Cmd {
	cmd := exec.Command("sh", "-ec", commands)
	cmd.Dir = c.dir
	cmd.Env = []string{"PATH=" + programs + ":/usr/bin:/bin", "HOME=" + c.dir, "KUBECONFIG=" + c.file("admin.conf")}
	return cmd
}

// administer runs commands that must succeed, and returns their output.
func (c *cluster) administer(t testing.TB, commands string) string {
	t.Helper()

	out, err := c.script(commands).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v:\n%s", commands, err, out)
	}
	return string(out)
}

func (c *cluster) await(t testing.TB, commands string) {
	t.Helper()
	harness.Eventually(t, commands, func() error { return c.script(commands).Run() })
}

// newAccount returns the token of a further account with these rules.
func (c *cluster) newAccount(t testing.TB, name string, resources ...string) string {
	t.Helper()

	return strings.TrimSpace(c.administer(t, fmt.Sprintf(`exec 3>&1 >/dev/null
		kubectl -n curfew create serviceaccount %s
		kubectl create -f - <<END
{"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRole", "metadata": {"name": "%[1]s"},
 "rules": [{"apiGroups": ["*"], "resources": ["%s"], "verbs": ["impersonate"]}]}
END
		kubectl create clusterrolebinding %[1]s --clusterrole %[1]s --serviceaccount curfew:%[1]s
		kubectl -n curfew create token %[1]s >&3`, name, strings.Join(resources, `", "`))))
}
