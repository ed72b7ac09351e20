// SPDX-License-Identifier: Apache-2.0

package kubernetes

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/peers"
)

const (
	listedObjects = 5000
	copiedBytes   = 200_000_000
)

// BenchmarkKubectl gives the same commands to the port of curfew up and to kubectl proxy, in turns. It reports the ratio
// of the median times, and by how much the peak memory of the agent's proxy process has grown since small commands.
func BenchmarkKubectl(b *testing.B) {
	c := startCluster(b)
	c.addObjects(b)
	site := newSite(b, c.service(b), "")
	l := newLaptop(b, site)

	port := peers.FreePort(b)
	peer := fmt.Sprint("127.0.0.1:", port)
	c.start(b, "kubectl --kubeconfig admin.conf proxy --port %d --reject-paths ^$", port).WaitDial(b, peer)
	ports := []string{l.up(), peer}

	l.succeeds(fmt.Sprintf("head -c %d /dev/urandom >large && head -c 2000000 large >small", copiedBytes))
	small := "KUBECTL get pods && KUBECTL cp small shell:$PWD/copy && KUBECTL cp shell:$PWD/small copy"
	run := func(b *testing.B, port, command string) time.Duration {
		l := &laptop{Laptop: l.Laptop, t: b}
		_ = os.Remove(l.Home + "/copy") // the first command finds none

		began := time.Now()
		l.succeeds(strings.ReplaceAll(command, "KUBECTL", "kubectl -s http://"+port))
		return time.Since(began)
	}
	for _, port := range ports {
		run(b, port, small)
	}
	before := peakMemory(b, site.ProxyPID(b))

	for _, load := range [][2]string{
		{"list", "KUBECTL get configmaps >listed && test $(wc -l <listed) -gt " + strconv.Itoa(listedObjects)},
		{"list-raw", "KUBECTL get --raw /api/v1/namespaces/default/configmaps >listed"},
		{"download", "KUBECTL cp shell:$PWD/large copy"},
		{"upload", "KUBECTL cp large shell:$PWD/copy"},
	} {
		b.Run(load[0], func(b *testing.B) {
			var times [2][]time.Duration
			for turn := 0; b.Loop(); turn++ {
				for _, side := range []int{turn % 2, 1 - turn%2} {
					times[side] = append(times[side], run(b, ports[side], load[1]))
				}
			}

			b.ReportMetric(median(times[0])/median(times[1]), "x-kubectl-proxy")
			b.ReportMetric(median(times[0]), "s")
			b.ReportMetric(peakMemory(b, site.ProxyPID(b))-before, "added-MiB")
		})
	}
}

// addObjects creates ConfigMaps of 1 kB each.
func (c *cluster) addObjects(t testing.TB) {
	var objects strings.Builder
	for n := range listedObjects {
		fmt.Fprintf(&objects, `{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "map-%d"}, `+
			`"data": {"text": "%s"}}`+"\n", n, strings.Repeat(fmt.Sprintf("%04d ", n), 200))
	}

	kit.WriteFile(t, c.file("objects.json"), objects.String())
	c.administer(t, "kubectl create --validate=false -f objects.json")
}

func median(times []time.Duration) float64 {
	slices.Sort(times)
	return times[len(times)/2].Seconds()
}

// peakMemory returns the most memory that a process has had, in MiB.
func peakMemory(t testing.TB, pid int) float64 {
	found := regexp.MustCompile(`VmHWM:\s*(\d+)`).FindStringSubmatch(kit.ReadFile(t, fmt.Sprintf("/proc/%d/status", pid)))
	kib := kit.Must(strconv.ParseFloat(found[1], 64))(t)
	return kib / 1024
}
