// SPDX-License-Identifier: Apache-2.0

//go:build linux

package web

import (
	"fmt"
	"testing"

	"github.com/curfew-proxy/curfew/test/kit/sso"
)

const layoutStyle = `<style>body { margin: 0 } button { display: block; height: 30px } p { height: 2000px }</style>`

// layouts have controls at the edges of the window.
var layouts = map[string]string{
	"long":        `<button>top</button><p></p><button>end</button>`,
	"overflowing": `<style>html, body { height: 100% }</style><button>top</button><p></p><button>end</button>`,
	"fixed": `<button style="position: fixed; top: 0">header</button><p></p>
		<button style="position: fixed; bottom: 50px; right: 0">chat</button>
		<button style="position: fixed; bottom: 0; width: 100%">footer</button>`,
	"sticky": `<button style="position: sticky; top: 0">header</button><p></p>
		<button style="position: sticky; bottom: 0">footer</button>`,
	"sidebar": `<nav style="position: fixed; top: 0; height: 100vh; overflow: auto">
		<button>top</button><p></p><button>end</button></nav><p></p>`,
	"full height": `<style>body { overflow: clip }</style>
		<main style="height: 100vh; display: flex; flex-direction: column"><button>menu</button>
		<div style="flex: 1; overflow: auto"><p></p><button>end</button></div><button>status</button></main>`,
	"tall dialog": `<dialog><button>top</button><p></p><button>end</button></dialog>`,
	"sticky sidebar": `<nav style="position: sticky; top: 0; height: 100vh; display: grid; align-items: end">
		<button>help</button></nav><p></p>`,
	"short": `<main style="min-height: 100vh; display: grid; align-items: end"><button>footer</button></main>`,
	"absolute": `<main style="position: absolute; inset: 0"><button>menu</button>
		<button style="position: absolute; bottom: 0">status</button></main>`,
	"form":   `<form><input name="children"></form><button style="position: fixed; bottom: 0">save</button>`,
	"frame":  `<iframe style="position: fixed; inset: 0; width: 100%; height: 100%; border: 0"></iframe>`,
	"dialog": `<dialog style="transform: scale(1)"><button>yes</button></dialog>`,
}

// showLayout loads the bar into a layout, with a canned status and a timer that the test runs. It returns the faults.
const showLayout = `(async (html) => {
	let status = {state: "live"}, answered;
	const answer = () => new Promise(resolve => answered = resolve);
	const show = s => {
		status = s;
		document.dispatchEvent(new Event("visibilitychange"));
		return answer();
	};
	window.source ??= await fetch("/.curfew/bar.js").then(r => r.text());
	document.open();
	document.write("<!doctype html>" + html);
	document.close();
	document.querySelector("dialog")?.showModal();
	delete window[Symbol.for("curfew bar")];
	const fakeFetch = async () => ({ok: true, text: () => JSON.stringify(status)});
	const realTimeout = setTimeout;
	window.setTimeout = () => answered(); // the script keeps the one that it finds
	new Function("fetch", "setInterval", source)(fakeFetch, () => {});
	window.setTimeout = realTimeout;
	await answer();

	const scroll = top => document.querySelectorAll("*").forEach(e => e.scrollTop = top);
	const controls = [...document.querySelectorAll("button, iframe")], faults = [], looks = [];
	const places = () => JSON.stringify([document.documentElement.scrollHeight,
		controls.map(e => e.getBoundingClientRect())]);
	scroll(0);
	const before = places();
	for (const state of ["live", "ended"]) {
		await show({state, warning: "deadline", left_seconds: 300, extendable: true, reason: "the laptop was stolen"});
		for (const e of controls) {
			scroll(e.textContent == "end" ? 9999 : 0);
			const r = e.getBoundingClientRect();
			const free = y => document.elementFromPoint(r.x + r.width / 2, y) == e;
			if (!free(r.top + 2) || !free(r.bottom - 2)) faults.push(state + " covers " + e.outerHTML);
		}
		scroll(0);
		const row = ` + theBar + `.firstChild;
		looks.push([row.style.background, row.style.fontWeight, row.textContent[0]]);
	}
	if (looks[0].some((value, i) => value == looks[1][i])) faults.push("both states look alike: " + looks);
	await show({state: "live"});
	if (places() != before) faults.push("the page is not restored");
	return faults.join("\n");
})(%q)`

// testBarCoversNoControl replaces the page of a tab, which must have no policy and no bar of its own.
func testBarCoversNoControl(t *testing.T, b *sso.Tab) {
	t.Helper()
	for _, width := range []int64{1280, 390} {
		b.Size(t, width, 700)
		for name, html := range layouts {
			if faults := b.Eval(t, fmt.Sprintf(showLayout, layoutStyle+html)); faults != "" {
				t.Errorf("layout %q, %d wide: %s", name, width, faults)
			}
		}
	}
}
