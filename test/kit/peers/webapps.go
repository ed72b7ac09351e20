// SPDX-License-Identifier: Apache-2.0

package peers

import (
	"io"
	"net/http"
	"net/http/cgi"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit"
)

// JupyterPrograms has JupyterLab, if "test/kit/scripts/setup.sh soak" could install it.
const JupyterPrograms = "/opt/curfew-test-jupyter/bin"

// StartGitweb serves Debian's gitweb with the repository notes.git, and returns its address. The only commit has the
// subject "First words".
func StartGitweb(t testing.TB) string {
	t.Helper()
	const home = "/usr/share/gitweb"
	Need(t, "git", home+"/gitweb.cgi", "/usr/share/perl5/CGI.pm")
	root := t.TempDir()
	for _, args := range [][]string{{"init", "-q", "work"},
		{"-C", "work", "-c", "user.name=A", "-c", "user.email=a@curfew.test", "commit", "-q", "--allow-empty", "-m",
			"First words"},
		{"clone", "-q", "--bare", "work", "projects/notes.git"}} {
		git := exec.Command("git", args...)
		git.Dir = root
		if out, err := git.CombinedOutput(); err != nil {
			t.Fatalf("git %v: %v\n%s", args, err, out)
		}
	}
	config := writeFile(t, root, "gitweb.conf", "$projectroot = '"+root+"/projects';\n")
	mux := http.NewServeMux()
	mux.Handle("/static/", http.FileServer(http.Dir(home)))
	mux.Handle("/{$}", &cgi.Handler{Path: home + "/gitweb.cgi",
		Env: []string{"GITWEB_CONFIG=" + config, "HTTPS=on"}}) // for the links that it writes
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	return server.Listener.Addr().String()
}

// Vite is the development server of Vite with a small project. Its page shows the text of the last SetText in #text,
// and counts lost websockets in window.cuts. That is undefined until the websocket works: Vite repeats no update.
type Vite struct {
	Addr string
	root string
}

const vitePage = `<!doctype html>
<html><head><meta charset="utf-8"><title>Vite</title><script type="module" src="/main.js"></script></head>
<body><h1>A project in Vite</h1><p id="text"></p></body></html>`

const viteScript = `import text from "/text.js";
const show = (text) => document.querySelector("#text").textContent = text;
import.meta.hot.on("echo", () => window.cuts ??= 0);
import.meta.hot.send("echo");
import.meta.hot.on("vite:ws:disconnect", () => window.cuts++);
import.meta.hot.accept("/text.js", (module) => show(module.default));
show(text);`

const viteConfig = `export default {
	server: {allowedHosts: [".curfew.test"]},
	plugins: [{name: "echo", configureServer({ws}) { ws.on("echo", (_, client) => client.send("echo", {})); }}],
};`

// StartVite starts Vite for hosts below curfew.test.
func StartVite(t testing.TB) *Vite {
	t.Helper()
	dir := kit.Source(t, "test/kit/peers/vite")
	InstallNPM(t, dir)
	port := FreePort(t)
	v := &Vite{Addr: loopback(port), root: t.TempDir()}
	writeFile(t, v.root, "index.html", vitePage)
	writeFile(t, v.root, "main.js", viteScript)
	writeFile(t, v.root, "vite.config.mjs", viteConfig)
	v.SetText(t, "first")
	startGroup(t, v.root, v.Addr, exec.Command("node", filepath.Join(dir, "node_modules/vite/bin/vite.js"),
		"--host", "127.0.0.1", "--port", strconv.Itoa(port), "--strictPort"))
	return v
}

// SetText changes a module. Vite tells open pages over their websockets.
func (v *Vite) SetText(t testing.TB, text string) {
	t.Helper()
	writeFile(t, v.root, "text.js", "export default "+strconv.Quote(text)+";")
}

const reactPage = `<!doctype html><html><head><meta charset="utf-8"/><title>React</title></head><body><input/>` +
	`<script src="/react/umd/react.development.js"></script>` +
	`<script src="/react-dom/umd/react-dom.development.js"></script><script src="/view.js"></script></body></html>`

const reactView = `const e = React.createElement;
function View() {
	React.useEffect(() => { window.hydrated = true; });
	return e("html", null, e("head", null, e("meta", {charSet: "utf-8"}), e("title", null, "React")),
		e("body", null, e("input"), ...sources.map(src => e("script", {src}))));
}
const sources = [...document.body.querySelectorAll("script")].map(script => script.getAttribute("src"));
document.querySelector("input").value = "typed early";
ReactDOM.hydrateRoot(document, e(View));`

// StartReact serves a page that React 18 hydrates as a whole document, as in Remix, and returns its address. The page
// types into its field before that, and sets window.hydrated afterwards.
func StartReact(t testing.TB) string {
	t.Helper()
	dir := kit.Source(t, "test/kit/peers/react")
	InstallNPM(t, dir)

	mux := http.NewServeMux()
	mux.Handle("/", http.FileServer(http.Dir(filepath.Join(dir, "node_modules"))))
	mux.HandleFunc("/{$}", func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, reactPage) })
	mux.HandleFunc("/view.js", func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, reactView) })
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	return server.Listener.Addr().String()
}

// StartJupyter starts JupyterLab without a sign-in of its own, and returns its address. Its pages have the application
// in window.jupyterapp.
func StartJupyter(t testing.TB) string {
	t.Helper()
	port, home := FreePort(t), t.TempDir()
	lab := exec.Command(Find(t, JupyterPrograms+"/jupyter-lab"), "--allow-root", "--no-browser", "--ip=127.0.0.1",
		"--port="+strconv.Itoa(port), "--IdentityProvider.token=", "--ServerApp.allow_remote_access=True",
		"--expose-app-in-browser", "--LabApp.news_url=", "--LabApp.extension_manager=readonly",
		"--LabApp.check_for_updates_class=jupyterlab.NeverCheckForUpdate")
	lab.Env = []string{"HOME=" + home, "PATH=" + JupyterPrograms + ":" + os.Getenv("PATH")}
	startGroup(t, home, loopback(port), lab) // its kernels end when they lose their parent
	return loopback(port)
}

// startGroup starts a server in a directory, and waits for its address. The end of the test also ends its children.
func startGroup(t testing.TB, dir, addr string, cmd *exec.Cmd) {
	t.Helper()
	cmd.Dir, cmd.SysProcAttr = dir, &syscall.SysProcAttr{Setpgid: true}
	p := Start(t, cmd)
	t.Cleanup(func() { _ = syscall.Kill(-p.Process.Pid, syscall.SIGKILL) }) // they may be gone
	p.WaitDial(t, addr)
}

func writeFile(t testing.TB, dir, name, content string) string {
	t.Helper()
	path := filepath.Join(dir, name)
	kit.WriteFile(t, path, content)
	return path
}
