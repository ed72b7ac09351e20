// SPDX-License-Identifier: Apache-2.0

// A service worker without a fetch handler. An application's own worker can answer every page from its cache, also
// those of a sign-in. This one has the scope /.curfew/, or takes the place of the application's until the next sign-in.
(() => {
  const worker = /** @type {any} */ (self);

  // Other pages can have unsaved work.
  async function reloadSignIns() {
    for (const page of await worker.clients.matchAll({ type: "window" })) {
      if (new URL(page.url).pathname.startsWith("/.curfew/")) page.navigate(page.url).catch(() => {});
    }
  }

  worker.addEventListener("install", () => worker.skipWaiting());
  worker.addEventListener("activate", (/** @type {any} */ event) => event.waitUntil(reloadSignIns()));
})();
