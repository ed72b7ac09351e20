// SPDX-License-Identifier: Apache-2.0

// Asks Curfew about the session, and reports input. The other scripts of this folder come first: see bar.go. Together
// they need only "script-src 'self'" and "connect-src 'self'" of a page's Content-Security-Policy.
/* global barContent, barView, isOwnWindow, timeLeft, watchInput */

/**
 * @param {string} name
 * @param {number} seconds
 */
function setBarCookie(name, seconds, value = "1") {
  document.cookie = `__Host-curfew-${name}=${value}; Path=/; Secure; SameSite=Lax; Max-Age=${seconds}`;
}

/** Returns the directives of each policy in a meta element. The proxy has checked those in headers. */
function metaPolicies() {
  return [...document.querySelectorAll('meta[http-equiv="content-security-policy" i]')].map((meta) =>
    (meta.getAttribute("content") ?? "").toLowerCase().split(";").map((directive) => directive.trim().split(/\s+/)));
}

/**
 * Returns "meta" if a policy in the page blocks the reports. If it blocks the page's own requests, too, the result is
 * "silent", of which the proxy doesn't warn.
 */
function metaObstacle() {
  const own = ["'self'", "*", "https:", location.host, location.origin];
  const directives = metaPolicies().map((policy) =>
    policy.find(([name]) => name === "connect-src") ?? policy.find(([name]) => name === "default-src") ?? ["", "*"]);

  if (directives.some(([, ...sources]) => sources.every((source) => source === "'none'"))) return "silent";
  return directives.every((sources) => sources.some((source) => own.includes(source))) ? "" : "meta";
}

(() => {
  // Frameworks compare the document with their own idea of it.
  const limits = document.currentScript?.dataset.added; // undefined if the page includes the script itself
  if (limits !== undefined) document.currentScript?.remove();

  const loaded = Symbol.for("curfew bar");
  if (Reflect.has(window, loaded)) return; // the page includes it, and the service adds it
  if (origin === "null") return; // a sandboxed frame has no session
  const input = watchInput(noteUse, renewCookie);
  const above = window !== parent && isOwnWindow(parent) ? Reflect.get(parent, loaded) : undefined;
  Reflect.set(window, loaded, above ?? input.adopt);
  if (above) return above(window); // one script reports for all frames

  const request = fetch.bind(window); // some applications replace it
  const cameThroughWorker = !!navigator.serviceWorker?.controller;

  /** @type {Status | undefined} */
  let status;
  /** @type {Status | undefined} */
  let first; // with the user who opened the page
  let received = 0; // when, by Date.now
  let used = false; // since the last request
  let asking = false;
  let reported = false; // input on this page has reached Curfew, and does so again after an outage
  let failures = 0; // of reports in a row, outages aside
  let obstacle = ""; // why the script can't see the user, or can't tell Curfew
  let cacheChecked = false;
  let renewedAt = 0; // when the cookie was last set, by Date.now
  let timer = 0;
  /** @type {ReturnType<typeof barView> | undefined} */
  let view;

  // With "watched", the proxy doesn't take the requests of this host's pages for activity, unless one says "unseen".
  // Both soon expire, because no event tells reliably that a page has gone.
  function renewCookie() {
    renewedAt = Date.now();
    obstacle ||= metaObstacle();
    setBarCookie(obstacle ? `unseen-${obstacle}` : "watched", 300);
  }

  /** @param {string} why */
  function noteObstacle(why) {
    if (why === obstacle || (obstacle && obstacle !== "reports")) return; // only that one can pass
    if (obstacle) setBarCookie(`unseen-${obstacle}`, 0);
    obstacle = why;
    renewCookie();
  }

  async function ask() {
    if (metaObstacle()) return noteObstacle(metaObstacle());
    if (asking) return;
    asking = true;
    clearTimeout(timer);
    const active = used;
    used = false;
    try {
      // No cache keeps the answer to a POST.
      const address = `${location.origin}/.curfew/session${active ? "?active=1" : ""}`;
      const answer = await request(address, { method: "POST", signal: AbortSignal.timeout(10000) });
      if (answer.status >= 500) throw new Error(answer.statusText);
      const body = await answer.text();

      reported = false; // a wrong answer is no outage: the application's service worker may take the reports
      if (!answer.ok) throw new Error(answer.statusText);
      status = JSON.parse(body);
      if (status?.person) first ??= status;
      received = Date.now();
      reported = true;
    } catch {
      used ||= active; // the end of a session also ends the connection: the next request opens another
    }
    failures = reported ? 0 : failures + 1;
    noteObstacle(failures > 1 ? "reports" : ""); // a page that leaves at once loses its only request
    asking = false;
    timer = setTimeout(ask, 1000 * (status?.poll_seconds ?? 5));
    show();
  }

  function noteUse() {
    used = true;
    if (status?.warning === "idle") ask();
  }

  function show() {
    if (!status || window !== window.top) return;
    for (const e of document.querySelectorAll("[data-curfew-left]")) {
      e.textContent = timeLeft(status.deadline_left_seconds, received);
    }

    const content = barContent(status, received, first);
    if (content.stage) view ??= barView();
    view?.(content, `${location.origin}/.curfew/sign-in?${status.state === "live" ? "" : "keep=1&"}to=/.curfew/done`);
  }

  // The application's service worker must not answer the pages of a sign-in. The one with the longer scope wins.
  function protectSignIn() {
    const needsTypes = metaPolicies().flat().some(([name]) => name === "require-trusted-types-for");
    if (needsTypes || limits === "trusted-types") return; // only the application may name a script
    navigator.serviceWorker.register(`${location.origin}/.curfew/worker.js`).catch(() => {});
  }

  /**
   * A worker can answer with pages that it has fetched itself, which have no script.
   * @param {ServiceWorkerRegistration} worker
   */
  async function checkCache({ scope }) {
    // A page with the script that has come through the worker shows that its address isn't answered from the cache.
    const shell = location.origin + location.pathname === scope ? [] : [scope, `${scope}index.html`];
    for (const url of cameThroughWorker ? shell : [location.href, scope, `${scope}index.html`]) {
      const page = await caches.match(url, { ignoreSearch: true, ignoreVary: true });
      const isHTML = page?.headers.get("Content-Type")?.includes("html");
      if (isHTML && !(await page?.text())?.includes("/.curfew/bar.js")) noteObstacle("cache");
    }
    cacheChecked = true;
  }

  // Browsers ask for a manifest without cookies.
  function protectManifest() {
    for (const link of document.querySelectorAll("link[rel~=manifest]:not([crossorigin])")) {
      const manifest = /** @type {HTMLLinkElement} */ (link);
      if (manifest.href.startsWith(`${location.origin}/`)) manifest.crossOrigin = "use-credentials";
    }
  }

  function tick() {
    // document.open removes all listeners.
    input.listenAgain();
    document.addEventListener("visibilitychange", ask);
    document.addEventListener("resume", renewCookie); // in a frozen tab, this comes before the page's timers

    // The cookie must be there whenever this page runs, so its renewal waits for no answer from Curfew. The wall clock
    // goes on while the computer sleeps, so the first tick after a sleep renews it.
    if (Math.abs(Date.now() - renewedAt) >= 5000) renewCookie();
  }

  input.adopt(window);
  tick();
  setInterval(tick, 500);
  setInterval(show, 1000);
  document.addEventListener("DOMContentLoaded", protectManifest);
  ask();

  // Some browsers and frames have no service workers.
  navigator.serviceWorker?.ready.then((worker) => {
    protectSignIn();
    addEventListener("pagehide", () => cacheChecked || setBarCookie("watched", 0)); // a new worker can reload the page
    checkCache(worker).catch(() => {});
  });
})();
