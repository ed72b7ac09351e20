// SPDX-License-Identifier: Apache-2.0

// Notices the user's input in a page, its frames, and the windows that it opens.
/* global setBarCookie */
/* exported watchInput */

/**
 * Reports whether this script can read a window.
 * @param {Window} w
 */
function isOwnWindow(w) {
  return Object.getPrototypeOf(w) !== null; // unlike an exception, this logs nothing in Safari
}

/**
 * @param {() => void} noteUse
 * @param {() => void} beforeWebSocket
 */
function watchInput(noteUse, beforeWebSocket) {
  /** @type {Set<Window>} */
  const others = new Set(); // frames with the script, and windows that a script has opened
  const embedders = "iframe, frame, object, embed";
  /** @type {Element | undefined} */
  let pointedAt;

  /** @param {Event} e */
  function onInput(e) {
    if (e.isTrusted) noteUse();
  }

  /**
   * Listens to a window and its frames. That must be repeated, because document.open removes all listeners.
   * @param {Window} w
   */
  function listen(w) {
    if (!isOwnWindow(w)) return;
    for (const type of ["keydown", "beforeinput", "pointerdown", "pointermove", "wheel"]) {
      w.addEventListener(type, onInput, { capture: true, passive: true });
    }
    if (w.navigator.userActivation?.isActive) noteUse(); // after keys and clicks, also in a foreign frame
    w.addEventListener("pointerover", notePointer, { capture: true, passive: true });
    w.document.querySelectorAll(embedders).forEach(listenInside);
  }

  /** @param {Event} e */
  function notePointer(e) {
    pointedAt = /** @type {Element} */ (e.composedPath()[0]); // it may be in a shadow tree, where no query finds it
  }

  /** @param {Element} frame */
  function listenInside(frame) {
    const inner = /** @type {HTMLIFrameElement} */ (frame).contentWindow;
    if (inner && isOwnWindow(inner) && inner.document.contentType !== "application/pdf") {
      listen(inner);
    } else if (!frame.ownerDocument.hidden && frame.matches(":hover")) {
      setBarCookie("unseen-frame", 5); // she may be scrolling there
    }
  }

  /**
   * Firefox asks for a download as it does for a page, which would get this script.
   * @param {{downloadRequest: string | null, destination: {url: string}}} e
   */
  function markDownload(e) {
    const url = new URL(e.destination.url);
    if (e.downloadRequest === null || url.protocol !== "https:" || url.origin !== location.origin) return;
    setBarCookie("download", 2, encodeURIComponent(url.pathname));
  }

  /**
   * Takes charge of a window that has the script, before its own scripts run.
   * @param {Window & typeof globalThis} w
   */
  function adopt(w) {
    // The proxy judges a websocket once, by its handshake. After a sleep, that can come before any timer.
    w.WebSocket = new Proxy(w.WebSocket, {
      construct(target, parameters, newTarget) {
        beforeWebSocket();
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
    Reflect.get(w, "navigation")?.addEventListener?.("navigate", markDownload); // a page can take that name
    if (w !== window) others.add(w); // it may be in a shadow tree
    listen(w);
  }

  function listenAgain() {
    for (const w of others) if (w.closed) others.delete(w);
    for (const w of [window, ...others]) listen(w);
    if (pointedAt?.matches?.(embedders)) listenInside(pointedAt);
  }

  return { adopt, listenAgain };
}
