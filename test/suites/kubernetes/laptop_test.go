// SPDX-License-Identifier: Apache-2.0

package kubernetes

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

// afterEnv is the guide's form for scripts.
const afterEnv = `vars=$(curfew env kube) && eval "$vars" && `

func testCommands(t *testing.T, c *cluster) {
	l := newLaptop(t, newSite(t, c.service(t), ""))

	l.kubectl("create configmap brief --from-literal a=b")
	l.kubectl("delete configmap brief")
	l.fails(connect+"kubectl get configmap brief", "NotFound")

	l.succeeds("helm create chart && rm -r chart/templates/* && " +
		"echo '{apiVersion: v1, kind: ConfigMap, metadata: {name: of-helm}}' >chart/templates/map.yaml")
	l.succeeds(connect + "sh -ec 'helm install one ./chart; kubectl get configmap of-helm; helm uninstall one'")

	l.succeeds("head -c 20000000 /dev/urandom >sent")
	for _, kind := range []string{"", withSPDY} {
		l.succeeds(kind + connect + "kubectl exec -i shell -- cat <sent >received && cmp sent received")
	}

	if left, _ := filepath.Glob(filepath.Join(l.Home, "*kube*")); len(left) > 0 {
		t.Errorf("the commands have left %v", left)
	}
}

func testJavaScriptLibrary(t *testing.T, c *cluster) {
	dir := kit.Must(filepath.Abs("programs"))(t)
	peers.InstallNPM(t, dir)
	list := peers.Find(t, "node") + " " + filepath.Join(dir, "pods.mjs")

	l := newLaptop(t, newSite(t, c.service(t), ""))
	l.up()
	for _, prefix := range []string{connect, afterEnv} {
		if pods := l.succeeds(prefix + list); !strings.Contains(pods, "shell") {
			t.Errorf("%s lists: %s", prefix, pods)
		}
	}
}

// testOwnKubeconfig gives alice another cluster, and everything that leads programs there.
func testOwnKubeconfig(t *testing.T, c *cluster) {
	var strays atomic.Int32
	other := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { strays.Add(1) }))
	defer other.Close()

	l := newLaptop(t, newSite(t, c.service(t), ""))
	l.succeeds("kubectl config set-cluster own --server " + other.URL + " && " +
		"kubectl config set-credentials own --token hers && " +
		"kubectl config set-context own --cluster own --user own && kubectl config use-context own")
	path := filepath.Join(l.Home, ".kube/config")
	before := kit.ReadFile(t, path)
	l.Env = append(l.Env, "KUBECONFIG="+path, "KUBERNETES_MASTER="+other.URL, "HELM_KUBEAPISERVER="+other.URL,
		"HELM_KUBECONTEXT=own")

	l.fails(afterEnv+"kubectl get pods", "run `curfew up` first")
	l.up()
	for _, prefix := range []string{connect, afterEnv} {
		l.succeeds(prefix + "kubectl get pod shell")
		l.succeeds(prefix + "helm list")
		l.fails(prefix+"kubectl --context own get pods", "own")
	}
	l.succeeds(afterEnv + `stat -c %a "$KUBECONFIG" | grep -x 400`) // root could write it all the same
	l.succeeds(connect + `sh -c 'stat -c %a "$KUBECONFIG"' | grep -x 600`)
	l.succeeds(connect + `sh -c 'rm "$KUBECONFIG" && kubectl get pod shell'`)
	l.succeeds("curfew logout")
	l.fails(afterEnv+"kubectl get pods", "curfew login")

	if after := kit.ReadFile(t, path); after != before || strays.Load() > 0 {
		t.Errorf("her own cluster got %d requests; her kubeconfig is:\n%s", strays.Load(), after)
	}
}

// testMovedPort gives the port of an open shell's cluster to another service, whose token the cluster rejects.
func testMovedPort(t *testing.T, c *cluster) {
	kit.WriteFile(t, c.file("other.token"), "of-another-cluster")
	l := newLaptop(t, newSite(t, c.service(t)+c.service(t, "name: kube", "name: other", "kube.token", "other.token"), ""))
	l.up()

	l.succeeds(afterEnv + fmt.Sprintf("curfew up --port kube=%d --port other=$CURFEW_PORT && kubectl get pod shell",
		peers.FreePort(t)))

	// Any program can take the port after curfew down.
	l.fails(afterEnv+"curfew down && kubectl get pod shell", "127.0.0.1:0")

	l.up()
	l.succeeds(afterEnv + "curfew down && curfew up && kubectl get pod shell")
}

// testClosedPort takes the service away under an open shell. Any program can then take its port.
func testClosedPort(t *testing.T, c *cluster) {
	site := newSite(t, c.service(t), "")
	l := newLaptop(t, site)
	up := l.startUp()
	variables := l.succeeds("curfew env kube")

	site.Reconfigure(t, "name: kube", "name: renamed")
	l.succeeds("curfew up")
	up.await("its port was closed")

	l.fails(variables+"kubectl get pod shell", "127.0.0.1:0")
}

func testCommandsOfStatus(t *testing.T, c *cluster) {
	l := newLaptop(t, newSite(t, c.service(t, "protocol: http", "protocol: http\n    host: kube.test"), ""))
	l.succeeds("kubectl config set-context own && kubectl config use-context own")
	l.up()

	var status struct{ Ways []struct{ Line string } }
	kit.Check(t, json.Unmarshal([]byte(l.succeeds("curfew status kube -o json")), &status))
	shown := l.succeeds("curfew status kube")
	if all := l.succeeds("curfew status && curfew status -o json") + shown; strings.Contains(all, "kube.test") {
		t.Errorf("it names a host that no browser can use:\n%s", all)
	}

	last := ""
	for _, way := range status.Ways {
		if !strings.Contains(shown, way.Line) {
			t.Errorf("the text lacks %s:\n%s", way.Line, shown)
		}
		last = l.succeeds(way.Line)
	}

	if !strings.Contains(last, alice) || !strings.Contains(shown, "--context") {
		t.Errorf("the saved context gives:\n%s", last)
	}
	if own := kit.ReadFile(t, filepath.Join(l.Home, ".kube/config")); strings.Contains(own, "insecure") {
		t.Errorf("the file with her credentials turns off a check:\n%s", own)
	}
	if current := l.succeeds("kubectl config current-context"); current != "own\n" {
		t.Errorf("the current context is %s", current)
	}
}

func testOtherUsers(t *testing.T, c *cluster) {
	l := newLaptop(t, newSite(t, c.service(t), ""))
	const asOther = "setpriv --reuid 54321 --regid 54321 --clear-groups "

	own := "curl -sSf http://" + l.up() + "/version"
	l.succeeds(own)
	l.fails(asOther+own, "curl: (")
	l.fails(connect+asOther+"curl -sSf http://{host}:{port}/version", "refused a connection from another user")
}
