// SPDX-License-Identifier: Apache-2.0

package vm

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/goccy/go-yaml"
	"golang.org/x/sys/unix"

	"github.com/curfew-proxy/curfew/test/kit"
	"github.com/curfew-proxy/curfew/test/kit/harness"
	"github.com/curfew-proxy/curfew/test/kit/probe"
)

// pod is the part of a DaemonSet that says what its container may do and see.
type pod struct {
	HostNetwork bool `yaml:"hostNetwork"`
	HostUsers   bool `yaml:"hostUsers"`
	HostPID     bool `yaml:"hostPID"`
	HostIPC     bool `yaml:"hostIPC"`
	Containers  []struct {
		SecurityContext map[string]any `yaml:"securityContext"`
		ReadinessProbe  httpProbe      `yaml:"readinessProbe"`
		LivenessProbe   httpProbe      `yaml:"livenessProbe"`
		VolumeMounts    []struct {
			Name      string
			MountPath string `yaml:"mountPath"`
			ReadOnly  bool   `yaml:"readOnly"`
		} `yaml:"volumeMounts"`
	}
	Volumes []struct {
		Name     string
		HostPath struct{ Path, Type string } `yaml:"hostPath"`
	}
}

type httpProbe struct {
	HTTPGet struct {
		Scheme, Path string
		Port         int
	} `yaml:"httpGet"`
}

// run asks as the kubelet does, which does not check the certificate.
func (p httpProbe) run() error {
	client := http.Client{Timeout: harness.Timeout,
		Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, DisableKeepAlives: true}}
	get := p.HTTPGet
	resp, err := client.Get(fmt.Sprintf("%s://127.0.0.1:%d%s", strings.ToLower(get.Scheme), get.Port, get.Path))
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return errors.New(resp.Status)
	}
	return nil
}

// readPod returns the pod of the DaemonSet in a file with several manifests.
func readPod(t *testing.T, path string) pod {
	t.Helper()
	content := kit.Must(os.ReadFile(path))(t)
	for manifest := range strings.SplitSeq(string(content), "\n---\n") {
		var m struct {
			Kind string
			Spec struct{ Template struct{ Spec pod } }
		}
		kit.Check(t, yaml.Unmarshal([]byte(manifest), &m))
		if m.Kind == "DaemonSet" && len(m.Spec.Template.Spec.Containers) == 1 {
			return m.Spec.Template.Spec
		}
	}
	t.Fatalf("%s has no DaemonSet with one container", path)
	return pod{}
}

// podmanOptions returns the options with which podman gives a container exactly what Kubernetes gives the one of p. Volumes that are no
// directory of the host are the configuration.
func podmanOptions(t *testing.T, p pod) []string {
	t.Helper()
	options := []string{"--cgroupns=private"} // Kubernetes always does this if the container is not privileged
	for name, host := range map[string]bool{"network": p.HostNetwork, "userns": p.HostUsers, "pid": p.HostPID, "ipc": p.HostIPC} {
		if host {
			options = append(options, "--"+name+"=host")
		}
	}
	for key, value := range p.Containers[0].SecurityContext {
		options = append(options, securityOptions(t, key, value)...)
	}
	sources := map[string]string{}
	for _, v := range p.Volumes {
		sources[v.Name] = v.HostPath.Path
		if v.HostPath.Path == "" {
			sources[v.Name] = filepath.Dir(configPath)
		} else if v.HostPath.Type == "DirectoryOrCreate" {
			kit.Check(t, os.MkdirAll(v.HostPath.Path, 0o755))
		}
	}
	for _, m := range p.Containers[0].VolumeMounts {
		mount := "--volume=" + sources[m.Name] + ":" + m.MountPath
		if m.ReadOnly {
			mount += ":ro"
		}
		options = append(options, mount)
	}
	return options
}

// securityOptions translates one setting of a securityContext.
func securityOptions(t *testing.T, key string, value any) (options []string) {
	t.Helper()
	switch text := fmt.Sprint(value); key + ": " + text {
	case "privileged: false":
		return nil
	case "allowPrivilegeEscalation: false":
		return []string{"--security-opt=no-new-privileges"}
	case "readOnlyRootFilesystem: true":
		return []string{"--read-only", "--read-only-tmpfs=false"}
	case "runAsUser: 0":
		return []string{"--user=0"}
	case "seccompProfile: map[type:Unconfined]":
		return []string{"--security-opt=seccomp=unconfined"}
	case "appArmorProfile: map[type:Unconfined]":
		return []string{"--security-opt=apparmor=unconfined"}
	case "seLinuxOptions: map[type:spc_t]":
		return []string{"--security-opt=label=type:spc_t"}
	}
	sets, _ := value.(map[string]any)
	if key != "capabilities" || len(sets) == 0 {
		t.Fatalf("this test has no option of podman for %s: %v", key, value)
	}
	for verb, names := range sets {
		list, _ := names.([]any)
		for _, name := range list {
			options = append(options, fmt.Sprintf("--cap-%s=%v", verb, name))
		}
	}
	return options
}

// inContainer runs a command in the container.
func inContainer(t *testing.T, command ...string) string {
	t.Helper()
	return must(t, "podman", append([]string{"exec", "curfew"}, command...)...)
}

// The agent works in a container with what packaging/kubernetes/curfew.yaml gives it, which is less than CAP_SYS_ADMIN. This test runs
// before the package is installed, and leaves nothing for the next one.
func TestContainer(t *testing.T) {
	manifest := readPod(t, "/root/curfew.yaml")
	configure(t, "")
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(run("podman", "logs", "curfew"))
		}
		must(t, "podman", "rm", "--force", "curfew")
		must(t, "podman", "rmi", "--all")
		if err := errors.Join(os.RemoveAll("/etc/curfew"), os.RemoveAll("/var/lib/curfew"), os.RemoveAll("/run/curfew")); err != nil {
			t.Error(err)
		}
	})
	image := must(t, "sh", "-c", "podman pull --quiet oci-archive:$(ls /root/*.oci.tar)")
	must(t, "podman", append(append([]string{"run", "--detach", "--name=curfew"}, podmanOptions(t, manifest)...), image)...)
	eventually(t, "the readiness probe", manifest.Containers[0].ReadinessProbe.run)
	eventually(t, "the liveness probe", manifest.Containers[0].LivenessProbe.run)
	startUpstream(t)
	t.Log(inContainer(t, "curfew", "doctor"))
	checkNoSysAdmin(t)

	for _, kill := range [][]string{{"--subject", "alice"}, {"--local", "--all"}} {
		const dir = "/var/lib/curfew/alice" // the same on the host
		inContainer(t, "curfew", "sessions", "create", "--subject", "alice", "--ttl", "1h", "--out", dir)
		conn := connect(t, harness.Credentials{Cert: dir + "/cert.pem", Key: dir + "/key.pem", CA: dir + "/ca.pem"})
		// The exit code is 0 only if the kernel has no socket of the session any more.
		t.Log(inContainer(t, append([]string{"curfew", "kill"}, kill...)...))
		probe.MustEnd(t, conn)
		kit.Check(t, os.RemoveAll(dir))
	}

	must(t, "podman", "stop", "--time=60", "curfew")
	if left, err := filepath.Glob("/sys/fs/bpf/curfew*"); err != nil || len(left) > 0 {
		t.Errorf("left after the end: %v, %v", left, err)
	}
}

// checkNoSysAdmin fails the test if a process of the container could get CAP_SYS_ADMIN.
func checkNoSysAdmin(t *testing.T) {
	t.Helper()
	status := must(t, "sh", "-c", "cat /proc/$(podman inspect --format '{{.State.Pid}}' curfew)/status")
	_, text, _ := strings.Cut(status, "\nCapBnd:\t")
	text, _, _ = strings.Cut(text, "\n")
	bounds, err := strconv.ParseUint(text, 16, 64)
	if err != nil || bounds == 0 || bounds&(1<<unix.CAP_SYS_ADMIN) != 0 {
		t.Errorf("CapBnd %q, %v", text, err)
	}
}
