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
   */

  const loaded = Symbol.for("curfew bar");
  if (Reflect.has(window, loaded)) return; // the page includes it, and the service adds it
  Reflect.set(window, loaded, true);
  const request = fetch.bind(window); // some applications replace it

  /** @type {Status | undefined} */
  let status;
  let received = 0; // when, by Date.now
  let used = false; // since the last request
  let asking = false;
  let canReport = false; // input on this page has reached Curfew, and does so again after an outage
  let watchedAt = 0; // when the cookie was last set, by Date.now
  let dismissed = ""; // the stage whose bar the user has closed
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

  // With this cookie, the proxy does not take the page's own requests for activity. Its life is short, because it also
  // covers the host's pages without this script, and no event tells reliably that the last page with it has gone.
  /** @param {number} seconds */
  function watch(seconds) {
    watchedAt = Date.now();
    try {
      document.cookie = `__Host-curfew-watched=1; Path=/; Secure; SameSite=Lax; Max-Age=${seconds}`;
    } catch {
      // A sandboxed frame has no cookies.
    }
  }

  function renewCookie() {
    if (canReport) watch(300);
  }

  // The cookie must be there whenever this page runs, so its renewal waits for no answer from Curfew.
  function keepCookie() {
    // The wall clock goes on while the computer sleeps, so the first tick after a sleep renews it.
    setInterval(() => Math.abs(Date.now() - watchedAt) >= 5000 && renewCookie(), 500);
    document.addEventListener("resume", renewCookie); // in a frozen tab, this comes before the page's timers

    // The proxy judges a websocket once, by its handshake. After a sleep, that can come before any timer.
    window.WebSocket = new Proxy(WebSocket, {
      construct(target, parameters, newTarget) {
        renewCookie();
        return Reflect.construct(target, parameters, newTarget);
      },
    });
    WebSocket.prototype.constructor = WebSocket; // some libraries compare them
  }

  async function ask() {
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

      canReport = false; // a wrong answer is no outage: the application's service worker may take the reports
      if (!answer.ok) throw new Error(answer.statusText);
      status = JSON.parse(body);
      received = Date.now();
      canReport = true;
    } catch {
      used ||= active; // the end of a session also ends the connection: the next request opens another
    }
    asking = false;
    timer = setTimeout(ask, 1000 * (status?.poll_seconds ?? 5));
    show();
  }

  function noteUse() {
    used = true;
    if (status?.warning === "idle") ask();
  }

  // The events of a frame do not reach this page. But its keys and clicks activate the page for some seconds.
  function watchFrames() {
    let focused = document.activeElement;
    while (focused?.shadowRoot?.activeElement) focused = focused.shadowRoot.activeElement;
    if (focused?.matches("iframe, frame, embed, object") && navigator.userActivation?.isActive) noteUse();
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
   * @returns {{stage: string, text: string, action: string}}
   */
  function content(s) {
    const whole = sessionContent(s);
    if (!s.grant || whole.stage === "ended") return whole;

    const stage = s.grant.left_seconds > 60 ? "grant ends soon" : "last minute of grant";
    const text = `Your grant ${s.grant.grant} ends in ${span(s.grant.left_seconds)}. ` +
      "Parts of this application may close then.";
    if (!whole.stage) return { stage, text: `${text} Save your work.`, action: "" };
    return { stage: `${whole.stage}, ${stage}`, text: `${text} ${whole.text}`, action: whole.action };
  }

  /**
   * Returns what the bar says about the session, and about the application as a whole.
   * @param {Status} s
   * @returns {{stage: string, text: string, action: string}}
   */
  function sessionContent(s) {
    if (s.state !== "live") {
      const text = s.reason ? `Your session has ended: ${s.reason}.` : "Your session has ended.";
      return { stage: "ended", text, action: "Sign in again" };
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
   * @returns {{stage: string, text: string, action: string}}
   */
  function accessContent(access) {
    if (access.left_seconds <= 0 && access.extendable) {
      return { stage: "ended", text: "Your sign-in is too old for this application.", action: "Extend" };
    }
    if (access.left_seconds <= 0) {
      return { stage: "ended", text: "Policy no longer allows you to use this application.", action: "" };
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
    row.setAttribute("role", "status");
    row.setAttribute("aria-live", "off"); // it would be read each second
    link.target = "_blank"; // this page and its websockets stay
    link.rel = "noopener";
    close.textContent = "Close";
    close.addEventListener("click", () => {
      dismissed = status ? content(status).stage : "";
      show();
    });
    controls.append(link, close);
    row.append(sign, text, controls);
    host.attachShadow({ mode: "open" }).append(row);
    return { host, row, sign, text, controls, link };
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
    const { stage, text, action } = content(status);
    if (!stage) dismissed = "";
    if (stage === dismissed || window !== window.top) {
      bar?.host.remove();
      return makeRoom();
    }
    bar ??= makeBar();
    const look = stage === "ended" ? looks.ended : looks.soon;
    Object.assign(bar.row.style, look.row);
    Object.assign(bar.sign.style, look.sign);
    bar.controls.style.flexWrap = stage === "ended" ? "wrap" : "nowrap"; // a reason needs the width of a phone
    bar.sign.textContent = look.symbol;
    bar.text.textContent = text;
    bar.link.textContent = action;
    bar.link.hidden = !action;
    bar.link.href = `${location.origin}/.curfew/sign-in?${status.state === "live" ? "" : "keep=1&"}to=/.curfew/done`;
    // All that is outside a modal dialog ignores clicks.
    const parent = [...document.querySelectorAll("dialog:modal")].pop() ?? document.documentElement;
    if (bar.host.parentNode !== parent) parent.append(bar.host);
    if (parent !== document.documentElement) bar.host.togglePopover?.(true); // or a dialog's transform would move it
    if (!document.hidden) makeRoom();
  }

  // The application's service worker must not answer the pages of a sign-in. The one with the longer scope wins.
  function protectSignIn() {
    navigator.serviceWorker.register(`${location.origin}/.curfew/worker.js`).catch(() => {});
  }

  // Browsers ask for a manifest without cookies.
  function protectManifest() {
    for (const link of document.querySelectorAll("link[rel~=manifest]:not([crossorigin])")) {
      const manifest = /** @type {HTMLLinkElement} */ (link);
      if (manifest.href.startsWith(`${location.origin}/`)) manifest.crossOrigin = "use-credentials";
    }
  }

  watch(300);
  keepCookie();
  document.addEventListener("securitypolicyviolation", (e) => {
    if (e.disposition !== "enforce" || !e.blockedURI.includes("/.curfew/session")) return;
    canReport = false;
    watch(0);
  });
  for (const type of ["keydown", "pointerdown", "pointermove", "wheel"]) {
    addEventListener(type, (e) => e.isTrusted && noteUse(), { capture: true, passive: true });
  }
  document.addEventListener("visibilitychange", ask);
  document.addEventListener("DOMContentLoaded", protectManifest);
  setInterval(show, 1000);
  setInterval(watchFrames, 500);
  ask();
  try {
    navigator.serviceWorker.ready.then(protectSignIn);
  } catch {
    // Some browsers and frames have no service workers.
  }
})();
