// SPDX-License-Identifier: Apache-2.0

// The bar's elements. They are in the document only while the bar has something to say.
/* global roomFor */
/* exported barView */

/**
 * @template {keyof HTMLElementTagNameMap} T
 * @param {T} tag
 * @param {string} css
 */
function styledElement(tag, css) {
  const e = document.createElement(tag);
  e.style.cssText = css; // a policy against inline styles allows this
  return e;
}

/**
 * Returns a function that shows a content, with the address of its action.
 * @returns {(content: Content, address: string) => void}
 */
function barView() {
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

  const control = "font:inherit;color:inherit;background:none;border:1px solid;border-radius:4px;" +
    "padding:4px 12px;text-decoration:none;cursor:pointer;white-space:nowrap;flex:auto;text-align:center";
  const host = styledElement("div", "all:initial;position:fixed;inset:auto 0 0;z-index:2147483647");
  const row = styledElement("div", "display:flex;gap:10px;align-items:center;justify-content:center;" +
    "padding:8px 12px;font:15px/1.4 system-ui,sans-serif;direction:ltr;overflow-wrap:anywhere");
  const sign = styledElement("span",
    "flex:none;width:24px;border-radius:50%;font:bold 18px/24px arial;text-align:center");
  const controls = styledElement("span", "display:flex;gap:6px;flex-shrink:9");
  const text = styledElement("span", "");
  const link = styledElement("a", control), close = styledElement("button", control);
  host.id = "curfew-bar";
  host.popover = "manual";
  sign.ariaHidden = "true";
  const alert = styledElement("span", "position:absolute;width:1px;height:1px;overflow:hidden;clip-path:inset(50%)");
  alert.role = "alert"; // the visible text would be read each second
  link.target = "_blank"; // this page and its websockets stay
  link.rel = "noopener";
  close.textContent = "Close";
  controls.append(link, close);
  row.append(sign, text, controls, alert);
  host.attachShadow({ mode: "open" }).append(row);

  const makeRoom = roomFor(host);
  let announced = ""; // the stage that screen readers have read
  let dismissed = ""; // the stage whose bar the user has closed

  function hide() {
    host.remove();
    makeRoom();
  }

  /**
   * Makes screen readers say a text once. A text that stayed would be read again whenever the bar moves to a dialog.
   * @param {Content} content
   */
  function announce(content) {
    if (content.stage === announced) return;
    announced = content.stage;

    const words = new Text(content.text);
    alert.replaceChildren(words);
    setTimeout(() => words.remove(), 5000);
  }

  return (content, address) => {
    if (!content.stage) dismissed = announced = "";
    if (content.stage === dismissed) return hide();
    close.onclick = () => {
      dismissed = content.stage;
      hide();
    };

    const look = content.severe ? looks.ended : looks.soon;
    Object.assign(row.style, look.row);
    Object.assign(sign.style, look.sign);
    controls.style.flexWrap = content.severe ? "wrap" : "nowrap"; // a reason needs the width of a phone
    sign.textContent = look.symbol;
    text.textContent = content.text;
    link.textContent = content.action;
    link.hidden = !content.action;
    link.href = address;

    // All that is outside a modal dialog ignores clicks.
    const parent = [...document.querySelectorAll("dialog:modal")].pop() ?? document.documentElement;
    if (host.parentNode !== parent) parent.append(host);
    if (parent !== document.documentElement) host.togglePopover?.(true); // or a dialog's transform would move it
    if (document.hidden) return;

    makeRoom();
    announce(content);
  };
}
