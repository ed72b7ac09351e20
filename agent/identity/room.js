// SPDX-License-Identifier: Apache-2.0

// Keeps the page clear of the bar. At the lower edge, the bar changes none of the page's coordinates.
/* global styledElement */
/* exported roomFor */

/**
 * Returns a function that makes room for the bar, or restores the page if the bar has gone.
 * @param {Element} host the bar
 */
function roomFor(host) {
  /** @type {Map<Element, Animation[]>} */
  const overrides = new Map(); // of the page's styles, to make room for the bar
  /** @type {WeakMap<Element, number>} */
  const capped = new WeakMap(); // the height of an element's content, when the element was shortened
  let fittedTo = ""; // the place of the bar that they are for
  let nextFit = 0; // by performance.now
  const spacer = styledElement("div", "all:initial;position:absolute;width:1px"); // lets the page scroll past the bar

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
    if (!(e instanceof HTMLElement) || e === host || e === spacer || display === "none") return 0;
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

  return function makeRoom() {
    const strip = host.isConnected ? host.getBoundingClientRect() : undefined;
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
  };
}
