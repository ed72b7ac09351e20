// SPDX-License-Identifier: Apache-2.0

// Shows a bar before and after the end of the session, and tells Curfew about keys and pointer. It needs only
// "script-src 'self'" and "connect-src 'self'" of a page's Content-Security-Policy.
(() => {
  /**
   * The answer of /.curfew/session.
   * @typedef {object} Status
   * @property {"live" | "ended" | "none"} state
   * @property {number} left_seconds
   * @property {number} deadline_left_seconds
   * @property {number} poll_seconds
   * @property {"deadline" | "idle"} [warning]
   * @property {boolean} [extendable]
   * @property {string} [reason]
   * @property {{left_seconds: number, extendable?: boolean}} [access]
   * @property {{left_seconds: number, grant: string}} [grant]
   * @property {string} [user]
   * @property {string} [person]
   * @property {{text: string, age_seconds: number}} [notice]
   */

  /** @typedef {{stage: string, text: string, action: string, severe?: boolean}} Content what the bar says */
  /** @typedef {Window & typeof globalThis} Page */

  // Frameworks compare the document with their own idea of it.
  const limits = document.currentScript?.dataset.added; // undefined if the page includes the script itself
  if (limits !== undefined) document.currentScript?.remove();

  const loaded = Symbol.for("curfew bar");
  if (Reflect.has(window, loaded)) return; // the page includes it, and the service adds it
  if (origin === "null") return; // a sandboxed frame has no session
  const above = window === parent || !isOwn(parent) ? undefined : Reflect.get(parent, loaded);
  Reflect.set(window, loaded, above ?? adopt);
  if (above) return above(window); // one script reports for all frames

  const request = fetch.bind(window); // some applications replace it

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
  /** @type {Set<Window>} */
  const others = new Set(); // frames with the script, and windows that a script has opened
  let dismissed = ""; // the stage whose bar the user has closed
  let announced = ""; // the stage that screen readers have read
  let timer = 0;
  /** @type {ReturnType<typeof makeBar> | undefined} */
  let bar;
  /** @type {Map<Element, Animation[]>} */
  const overrides = new Map(); // of the page's styles, to make room for the bar
  /** @type {WeakMap<Element, number>} */
  const capped = new WeakMap(); // the height of an element's content, when the element was shortened
  let fittedTo = ""; // the place of the bar that they are for
  let nextFit = 0; // by performance.now
  const spacer = element("div", "all:initial;position:absolute;width:1px"); // lets the page scroll past the bar

  /**
   * @param {string} name
   * @param {number} seconds
   */
  function setCookie(name, seconds, value = "1") {
    document.cookie = `__Host-curfew-${name}=${value}; Path=/; Secure; SameSite=Lax; Max-Age=${seconds}`;
  }

  // With "watched", the proxy doesn't take the requests of this host's pages for activity, unless one says "unseen".
  // Both soon expire, because no event tells reliably that a page has gone.
  function renewCookie() {
    renewedAt = Date.now();
    if (!obstacle && !metaAllowsReports()) obstacle = "meta";
    setCookie(obstacle ? `unseen-${obstacle}` : "watched", 300);
  }

  /** @param {string} why */
  function noteObstacle(why) {
    if (why === obstacle || (obstacle && obstacle !== "reports")) return; // only that one can pass
    if (obstacle) setCookie(`unseen-${obstacle}`, 0);
    obstacle = why;
    renewCookie();
  }

  /** Returns the directives of each policy in a meta element. The proxy has checked those in headers. */
  function metaPolicies() {
    return [...document.querySelectorAll('meta[http-equiv="content-security-policy" i]')].map((meta) =>
      (meta.getAttribute("content") ?? "").toLowerCase().split(";").map((directive) => directive.trim().split(/\s+/)));
  }

  function metaAllowsReports() {
    const own = ["'self'", "*", "https:", location.host, location.origin];
    return metaPolicies().every((policy) => {
      const sources = policy.find(([name]) => name === "connect-src") ?? policy.find(([name]) => name === "default-src");
      return sources?.some((source) => own.includes(source)) ?? true;
    });
  }

  async function ask() {
    if (!metaAllowsReports()) return noteObstacle("meta");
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

  /** @param {Event} e */
  function onInput(e) {
    if (e.isTrusted) noteUse();
  }

  /**
   * Reports whether this script can read a window.
   * @param {Window} w
   */
  function isOwn(w) {
    return Object.getPrototypeOf(w) !== null; // unlike an exception, this logs nothing in Safari
  }

  /**
   * Listens to a window and its frames. That must be repeated, because document.open removes all listeners.
   * @param {Window} w
   */
  function listen(w) {
    if (!isOwn(w)) return;
    for (const type of ["keydown", "beforeinput", "pointerdown", "pointermove", "wheel"]) {
      w.addEventListener(type, onInput, { capture: true, passive: true });
    }
    if (w.navigator.userActivation?.isActive) noteUse(); // after keys and clicks, also in a foreign frame
    Reflect.get(w, "navigation")?.addEventListener("navigate", markDownload);

    for (const frame of w.document.querySelectorAll("iframe, frame, object")) {
      const inner = /** @type {HTMLIFrameElement} */ (frame).contentWindow;
      if (inner && isOwn(inner)) {
        listen(inner);
      } else if (inner && !w.document.hidden && frame.matches(":hover")) {
        setCookie("unseen-frame", 5); // she may be scrolling there
      }
    }
  }

  function listenEverywhere() {
    document.addEventListener("visibilitychange", ask);
    document.addEventListener("resume", renewCookie); // in a frozen tab, this comes before the page's timers
    for (const w of others) if (w.closed) others.delete(w);
    for (const w of [window, ...others]) listen(w);
  }

  /**
   * Firefox asks for a download as it does for a page, which would get this script.
   * @param {{downloadRequest: string | null, destination: {url: string}}} e
   */
  function markDownload(e) {
    const url = new URL(e.destination.url);
    if (e.downloadRequest === null || url.protocol !== "https:" || url.origin !== location.origin) return;
    setCookie("download", 2, encodeURIComponent(url.pathname));
  }

  /**
   * Takes charge of a window that has the script, before its own scripts run.
   * @param {Page} w
   */
  function adopt(w) {
    // The proxy judges a websocket once, by its handshake. After a sleep, that can come before any timer.
    w.WebSocket = new Proxy(w.WebSocket, {
      construct(target, parameters, newTarget) {
        renewCookie();
        return Reflect.construct(target, parameters, newTarget);
      },
    });
    w.WebSocket.prototype.constructor = w.WebSocket; // some libraries compare them

    w.open = new Proxy(w.open, {
      apply(target, self, parameters) {
        const opened = Reflect.apply(target, self, parameters);
        if (opened) others.add(opened); // a script can fill it without any request
        return opened;
      },
    });
    if (w !== window) others.add(w); // it may be in a shadow tree
    listen(w);
  }

  /** @param {number} seconds at the time of the last answer */
  function span(seconds) {
    const s = Math.max(0, Math.round(seconds - (Date.now() - received) / 1000));
    if (s < 60) return `${s} s`;
    return s < 3600 ? `${Math.floor(s / 60)} min` : `${Math.floor(s / 3600)} h ${Math.floor((s % 3600) / 60)} min`;
  }

  /**
   * Returns what the bar says. A closed bar comes back when the stage changes.
   * @param {Status} s
   * @returns {Content}
   */
  function content(s) {
    const whole = sessionContent(s);
    const grant = whole.severe ? undefined : grantContent(s, whole);
    const parts = [userContent(s), noticeContent(s), grant, whole].flatMap((part) => (part?.stage ? [part] : []));
    return {
      stage: parts.map((part) => part.stage).join(", "),
      text: parts.map((part) => part.text).join(" "),
      action: whole.stage ? whole.action : "",
      severe: parts.some((part) => part.severe),
    };
  }

  /**
   * @param {Status} s
   * @returns {Content | undefined}
   */
  function userContent(s) {
    if (!first || !s.person || s.person === first.person) return;
    const text = `You are now signed in as ${s.user}, but ${first.user} opened this page. ` +
      `Anything you save here is saved as ${s.user}.`;
    return { stage: `user ${s.person}`, text, action: "", severe: true };
  }

  /**
   * @param {Status} s
   * @returns {Content | undefined}
   */
  function noticeContent({ notice }) {
    if (!notice || received - 1000 * notice.age_seconds < performance.timeOrigin) return; // it is older than the page
    const text = notice.text[0].toUpperCase() + notice.text.slice(1);
    return { stage: text, text: /[.!?]$/.test(text) ? text : `${text}.`, action: "" };
  }

  /**
   * @param {Status} s
   * @param {Content} whole
   * @returns {Content | undefined}
   */
  function grantContent({ grant }, whole) {
    if (!grant) return;
    const stage = grant.left_seconds > 60 ? "grant ends soon" : "last minute of grant";
    const text = `Your grant ${grant.grant} ends in ${span(grant.left_seconds)}. Parts of this application may close then.`;
    return { stage, text: whole.stage ? text : `${text} Save your work.`, action: "" };
  }

  /**
   * Returns what the bar says about the session, and about the application as a whole.
   * @param {Status} s
   * @returns {Content}
   */
  function sessionContent(s) {
    if (s.state !== "live") {
      const text = s.reason ? `Your session has ended: ${s.reason}.` : "Your session has ended.";
      return { stage: "ended", text, action: "Sign in again", severe: true };
    }
    if (s.access && s.access.left_seconds <= s.left_seconds) return accessContent(s.access);

    const left = span(s.left_seconds);
    if (s.warning === "idle") {
      return { stage: "idle", text: `Your session ends in ${left} unless you use it. Press any key.`, action: "" };
    }
    const stage = s.warning ? (s.left_seconds > 60 ? "soon" : "last minute") : "";
    if (!s.extendable) return { stage, text: `Your session ends in ${left}. Save your work.`, action: "" };
    return { stage, text: `Your session ends in ${left}.`, action: "Extend" };
  }

  /**
   * Returns what the bar says if policy ends the use of this application before the session ends.
   * @param {NonNullable<Status["access"]>} access
   * @returns {Content}
   */
  function accessContent(access) {
    if (access.left_seconds <= 0 && access.extendable) {
      return { stage: "ended", text: "Your sign-in is too old for this application.", action: "Extend", severe: true };
    }
    if (access.left_seconds <= 0) {
      return { stage: "ended", text: "Policy no longer allows you to use this application.", action: "", severe: true };
    }

    const stage = access.left_seconds > 60 ? "access ends soon" : "last minute of access";
    const text = `Your access to this application ends in ${span(access.left_seconds)}.`;
    if (access.extendable) return { stage, text, action: "Extend" };
    return { stage, text: `${text} Save your work.`, action: "" };
  }

  /**
   * @template {keyof HTMLElementTagNameMap} T
   * @param {T} tag
   * @param {string} css
   */
  function element(tag, css) {
    const e = document.createElement(tag);
    e.style.cssText = css; // a policy against inline styles allows this
    return e;
  }

  function makeBar() {
    const control = "font:inherit;color:inherit;background:none;border:1px solid;border-radius:4px;" +
      "padding:4px 12px;text-decoration:none;cursor:pointer;white-space:nowrap;flex:auto;text-align:center";
    const host = element("div", "all:initial;position:fixed;inset:auto 0 0;z-index:2147483647");
    const row = element("div", "display:flex;gap:10px;align-items:center;justify-content:center;" +
      "padding:8px 12px;font:15px/1.4 system-ui,sans-serif;direction:ltr;overflow-wrap:anywhere");
    const sign = element("span", "flex:none;width:24px;border-radius:50%;font:bold 18px/24px arial;text-align:center");
    const controls = element("span", "display:flex;gap:6px;flex-shrink:9");
    const text = element("span", ""), link = element("a", control), close = element("button", control);
    host.id = "curfew-bar";
    host.popover = "manual";
    sign.ariaHidden = "true";
    const alert = element("span", "position:absolute;width:1px;height:1px;overflow:hidden;clip-path:inset(50%)");
    alert.role = "alert"; // the visible text would be read each second
    link.target = "_blank"; // this page and its websockets stay
    link.rel = "noopener";
    close.textContent = "Close";
    close.addEventListener("click", () => {
      dismissed = status ? content(status).stage : "";
      show();
    });
    controls.append(link, close);
    row.append(sign, text, controls, alert);
    host.attachShadow({ mode: "open" }).append(row);
    return { host, row, sign, text, controls, link, alert };
  }

  // The two looks differ in sign, weight and brightness, not only in hue.
  const looks = {
    soon: {
      symbol: "!",
      row: { background: "#ffe9a8", color: "#1f2328", fontWeight: "400", borderTop: "1px solid #9a6700" },
      sign: { background: "#1f2328", color: "#ffe9a8" },
    },
    ended: {
      symbol: "\u2212", // no entry; a cross would look like a button
      row: { background: "#8b1a1a", color: "#fff", fontWeight: "700", borderTop: "4px double #fff" },
      sign: { background: "#fff", color: "#8b1a1a" },
    },
  };

  /**
   * Overrides styles with an animation. That leaves the page's attributes alone, and every policy allows it.
   * @param {Element} e
   * @param {Keyframe} styles
   * @param {CompositeOperation} [composite]
   */
  function override(e, styles, composite) {
    const animation = e.animate([styles, styles], { fill: "forwards", composite });
    overrides.set(e, [...(overrides.get(e) ?? []), animation]);
  }

  /** @typedef {"page" | "pane" | "none"} Scroller what the user can scroll to move an element */

  /**
   * Moves or shortens an element, as if the window ended at the bar.
   * @param {HTMLElement} e
   * @param {Scroller} scroller
   * @param {DOMRect} strip the place of the bar
   */
  function fit(e, scroller, strip) {
    const box = e.getBoundingClientRect(), style = getComputedStyle(e);
    const fixed = style.position === "fixed", sticky = style.position === "sticky";
    const covered = box.bottom > strip.top + 1 && box.top < strip.bottom;
    const lowButton = fixed && box.top > strip.bottom / 2; // a footer must not move onto it
    if (!covered && !lowButton) return;
    if (sticky && style.bottom !== "auto") return override(e, { bottom: `${strip.height}px` }, "add");
    const pinned = fixed || (style.position === "absolute" && (e.offsetParent ?? e) === document.body);
    if (pinned) override(e, { marginBottom: `${strip.height}px` }, "add"); // enough if it hangs on the lower edge

    const excess = () => { // a tall element may have left the window at the top by now
      const { top, bottom } = e.getBoundingClientRect();
      return Math.max(bottom - strip.top, Math.min(box.top, 0) - top);
    };
    const overlap = excess();
    if (overlap < 1 || overlap > strip.height + 1) return;
    const fillsWindow = overlap > strip.height - 1 && (sticky || scrollY === 0);
    if (box.height > strip.bottom / 2 && (scroller === "none" || fillsWindow)) {
      const height = `${parseFloat(style.height) - overlap}px`;
      if (parseFloat(style.minHeight) > parseFloat(height)) override(e, { minHeight: height });
      if (excess() > 1) {
        override(e, { maxHeight: height });
        capped.set(e, e.scrollHeight);
      }
    } else if (pinned && scroller === "none") {
      override(e, { marginTop: `${-overlap}px` }, "add"); // a menu
    }
  }

  /**
   * Fits an element, and then its descendants: most of them have followed it by then.
   * @param {Element} e
   * @param {Scroller} scroller
   * @param {DOMRect} strip
   * @returns {number} the lowest edge of those that scroll with the page
   */
  function fitTree(e, scroller, strip) {
    const { display, position, overflowY } = getComputedStyle(e);
    if (!(e instanceof HTMLElement) || e === bar?.host || e === spacer || display === "none") return 0;
    if (position === "fixed") scroller = "none";
    if (scroller !== "pane" && !overrides.has(e)) fit(e, scroller, strip);
    let lowest = scroller === "page" ? e.getBoundingClientRect().bottom : 0;
    const root = document.documentElement;
    const scrollsWindow = e === root || (e === document.body && getComputedStyle(root).overflowY === "visible");
    if (/hidden|clip/.test(overflowY) && scroller === "page") scroller = "none";
    if (/auto|scroll/.test(overflowY) && !scrollsWindow) scroller = "pane";
    const children = Reflect.get(Element.prototype, "children", e); // a form's field can have that name
    for (const child of [...children, ...(e.shadowRoot?.children ?? [])]) {
      lowest = Math.max(lowest, fitTree(child, scroller, strip));
    }
    return lowest;
  }

  // Keeps the page clear of the bar, or restores it. At the lower edge, the bar changes none of the page's coordinates.
  function makeRoom() {
    const strip = bar?.host.isConnected ? bar.host.getBoundingClientRect() : undefined;
    const place = JSON.stringify(strip) ?? "", moved = place !== fittedTo;
    const start = performance.now();
    if (!moved && start < nextFit) return;
    fittedTo = place;
    for (const [e, animations] of [...overrides].reverse()) { // an inner element can make an outer one grow
      const outgrown = e.scrollHeight > (capped.get(e) ?? Infinity);
      if (!moved && !outgrown && e.getClientRects().length) continue;
      for (const animation of animations) animation.cancel();
      overrides.delete(e);
      capped.delete(e);
    }
    if (strip) {
      const root = document.documentElement, unpadded = !overrides.has(root);
      spacer.style.top = `${fitTree(root, "page", strip) + scrollY}px`;
      spacer.style.height = `${strip.height}px`;
      if (!spacer.isConnected) root.append(spacer);
      if (unpadded) override(root, { scrollPaddingBottom: spacer.style.height }); // for the keyboard's focus
    } else {
      spacer.remove();
    }
    nextFit = start + 50 * (performance.now() - start); // a large page must stay responsive
    if (moved) dispatchEvent(new Event("resize")); // for layouts that a script computes
  }

  function show() {
    if (!status) return;
    for (const e of document.querySelectorAll("[data-curfew-left]")) {
      e.textContent = span(status.deadline_left_seconds);
    }
    const { stage, text, action, severe } = content(status);
    if (!stage) dismissed = announced = "";
    if (stage === dismissed || window !== window.top) {
      bar?.host.remove();
      return makeRoom();
    }
    bar ??= makeBar();
    const look = severe ? looks.ended : looks.soon;
    Object.assign(bar.row.style, look.row);
    Object.assign(bar.sign.style, look.sign);
    bar.controls.style.flexWrap = severe ? "wrap" : "nowrap"; // a reason needs the width of a phone
    bar.sign.textContent = look.symbol;
    bar.text.textContent = text;
    bar.link.textContent = action;
    bar.link.hidden = !action;
    bar.link.href = `${location.origin}/.curfew/sign-in?${status.state === "live" ? "" : "keep=1&"}to=/.curfew/done`;
    // All that is outside a modal dialog ignores clicks.
    const parent = [...document.querySelectorAll("dialog:modal")].pop() ?? document.documentElement;
    if (bar.host.parentNode !== parent) parent.append(bar.host);
    if (parent !== document.documentElement) bar.host.togglePopover?.(true); // or a dialog's transform would move it
    if (document.hidden) return;

    makeRoom();
    if (stage !== announced) announce(bar.alert, text);
    announced = stage;
  }

  /**
   * Makes screen readers say a text once. A text that stayed would be read again whenever the bar moves to a dialog.
   * @param {Element} alert
   * @param {string} text
   */
  function announce(alert, text) {
    const words = new Text(text);
    alert.replaceChildren(words);
    setTimeout(() => words.remove(), 5000);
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
    for (const url of [location.href, scope, `${scope}index.html`]) {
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
    listenEverywhere();

    // The cookie must be there whenever this page runs, so its renewal waits for no answer from Curfew. The wall clock
    // goes on while the computer sleeps, so the first tick after a sleep renews it.
    if (Math.abs(Date.now() - renewedAt) >= 5000) renewCookie();
  }

  adopt(window);
  tick();
  setInterval(tick, 500);
  setInterval(show, 1000);
  document.addEventListener("DOMContentLoaded", protectManifest);
  ask();

  // Some browsers and frames have no service workers.
  navigator.serviceWorker?.ready.then((worker) => {
    protectSignIn();
    addEventListener("pagehide", () => cacheChecked || setCookie("watched", 0)); // a new worker can reload the page
    checkCache(worker).catch(() => {});
  });
})();
