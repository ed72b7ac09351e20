// SPDX-License-Identifier: Apache-2.0

// The steps of a sign-in: see step.go. A browser that blocks storage loses the fragment, and its tabs do not wait.
(() => {
  const link = /** @type {HTMLAnchorElement} */ (document.querySelector("main a"));
  const step = document.querySelector("main")?.dataset.step;
  const kept = "curfew-return"; // for this tab: the address of the page that left for the provider
  const busy = "curfew-signing-in"; // for all tabs: when one of them left for the provider
  const patience = 10 * 60 * 1000;

  /** @param {string} fragment */
  const follow = (fragment) => location.replace(link.href + fragment);

  function leave() {
    try {
      localStorage.setItem(busy, String(Date.now()));
    } finally {
      follow(location.hash);
    }
  }

  function leaveUnlessWaiting() {
    if (!document.hidden || Date.now() - Number(localStorage.getItem(busy)) > patience) leave();
  }

  function queue() {
    if (!document.hidden) return leave();
    addEventListener("storage", (e) => e.key === busy && e.newValue === null && follow(location.hash));
    document.addEventListener("visibilitychange", leaveUnlessWaiting);
    setTimeout(leaveUnlessWaiting, 15000); // the tab that the user sees goes first
  }

  try {
    if (step === "link") {
      link.href += location.hash;
    } else if (step === "retry") {
      link.href = sessionStorage.getItem(kept) ?? link.href;
    } else if (step === "return") {
      const left = new URL(sessionStorage.getItem(kept) ?? location.href);
      const samePage = left.searchParams.get("to") === new URLSearchParams(location.search).get("to");
      const fragment = location.hash || (samePage ? left.hash : "");
      sessionStorage.removeItem(kept);
      localStorage.removeItem(busy);
      follow(fragment);
    } else {
      sessionStorage.setItem(kept, location.href);
      (step === "queue" ? queue : leave)();
    }
  } catch {
    if (step !== "retry") follow(location.hash);
  }
})();
