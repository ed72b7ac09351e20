// The dashboard: fetches what the visible view shows, every few seconds and after events.

import { accessSearch } from "./accesses.js";
import { auditSearch } from "./audit.js";
import { isolate } from "./bidi.js";
import { checkCaller, closePage, isClosed, meetCaller } from "./caller.js";
import { loadConnections } from "./connections.js";
import { loadConnectors } from "./connectors.js";
import { byID, notify } from "./dom.js";
import { offerDrill } from "./drill.js";
import { followEvents } from "./events.js";
import { openExplanation } from "./explain.js";
import { countConnections, loadFigures } from "./figures.js";
import { openGrantLink } from "./grantlink.js";
import { loadGrants, offerGrants } from "./grants.js";
import { showEnforcing } from "./health.js";
import { loadLocks } from "./locks.js";
import { loadNodes } from "./nodes.js";
import { restoreResults } from "./results.js";
import { loadRevoked } from "./revoked.js";
import { loadServices, suggestServices } from "./services.js";
import { countDown, loadSessions } from "./sessions.js";

const interval = 5000; // ms between two updates
const minimum = 2000; // ms between two updates that events cause
const soon = 200; // ms after a key or an event, so that the next ones share the update
const nodesInterval = 30000; // ms between two updates of the nodes in other views, because all of them are asked

let roles = [];
let view = "sessions";
let onlyGrants = false; // the person may give or take grants, and lacks the role view
let last = 0;
let nodesLast = -nodesInterval;
let members; // undefined until they are known
let timer; // for the next update, at the time due
let due = 0;
let failed; // when the update failed that the notice is about, or undefined

const mayKill = () => roles.includes("kill") || roles.includes("kill-all");

const views = {
  sessions: () => loadSessions(mayKill()),
  locks: () => loadLocks(mayKill()),
  grants: loadGrants,
  connections: () => loadConnections(mayKill()),
  services: loadServices,
  connectors: loadConnectors,
  nodes: async () => {},
  drill: async () => {},
  explain: async () => {},
  accesses: async () => {},
  audit: async () => {}, // a search reads much of the disk: only showView and events start one
  events: async () => {},
};

// forms has the views that ask their question when they are opened, and not at each update.
const forms = {
  explain: openExplanation,
  accesses: (link) => accessSearch.open(link),
  audit: (link) => auditSearch.open(link),
};

async function updateHealth() {
  const [status] = await Promise.all([loadFigures(), updateNodes()]);
  if (members) showEnforcing(status, members);
}

async function updateNodes() {
  if (view !== "nodes" && performance.now() - nodesLast < nodesInterval) return;
  nodesLast = performance.now();
  loadRevoked(); // nothing waits for it, because a silent node delays the answer
  members = await loadNodes();
}

// schedule starts an update after a pause, or earlier if one is due earlier.
function schedule(pause) {
  const at = performance.now() + pause;
  if (timer && due <= at) return;
  clearTimeout(timer);
  due = at;
  timer = setTimeout(update, pause);
}

function stop() {
  clearTimeout(timer);
  timer = undefined;
}

async function update() {
  stop();
  const began = performance.now();
  last = began;
  for (const zone of document.querySelectorAll(".zone")) {
    zone.textContent = `Time zone: ${Intl.DateTimeFormat().resolvedOptions().timeZone}`;
  }
  try {
    if (!document.hidden && !document.querySelector("dialog[open]")) { // the focus returns to a button of the list
      await Promise.all([checkCaller(), loadView()]);
      if (failed < began && !isClosed()) { // an update from before the failure proves nothing
        notify("");
        failed = undefined;
      }
    }
  } catch (error) {
    if (error.status === 401 || error.status === 403) {
      closePage(error);
    } else if (!isClosed()) {
      failed = performance.now();
      notify(error.status ? error.message : "The agent isn't responding. This page will resume when it does.", true);
    }
  }
  schedule(interval);
}

async function loadView() {
  if (isClosed()) return;
  await Promise.all(onlyGrants ? [loadGrants()] : [updateHealth(), countConnections(), views[view]()]);
}

// changed updates soon, but not after each event if there are many.
function changed(event) {
  if (["node", "kill"].includes(event.type) || event.reason === "provider-revoked") nodesLast = -nodesInterval;
  if (["kill", "lock", "unlock", "grant", "revoke"].includes(event.type) && view === "audit") auditSearch.refresh();
  schedule(Math.max(minimum - (performance.now() - last), soon));
}

function showView() {
  if (isClosed()) return;

  const [name, query] = location.hash.slice(1).split("?");
  view = name in views ? name : "sessions";
  if (onlyGrants) view = "grants";
  for (const section of document.querySelectorAll(".view")) section.hidden = section.id !== `view-${view}`;
  for (const link of document.querySelectorAll("nav a")) {
    if (link.hash === `#${view}`) link.setAttribute("aria-current", "page");
    else link.removeAttribute("aria-current");
  }
  document.querySelector("nav [aria-current]").scrollIntoView({ block: "nearest", inline: "center" });
  if (view in forms) {
    suggestServices();
    forms[view](new URLSearchParams(query));
  }
  update();
  if (name === "grants") openGrantLink(new URLSearchParams(query)); // an open dialog would hold up the update
}

async function start() {
  const me = await meetCaller();
  restoreResults(me.name);
  roles = me.roles || []; // without a role, the first update says why
  byID("me").textContent = roles.length ? `${isolate(me.name)} · roles: ${roles.join(", ")}` : isolate(me.name);
  if (mayKill()) offerDrill(update);
  onlyGrants = offerGrants(me) && !roles.includes("view");
  document.body.classList.toggle("only-grants", onlyGrants);
  addEventListener("hashchange", showView);
  document.addEventListener("ordered", update);
  byID("filter").addEventListener("input", () => schedule(soon));
  byID("connections-filter").addEventListener("input", () => schedule(soon));
  byID("ending-soon").addEventListener("change", update);
  addEventListener("keydown", (event) => {
    if (event.key !== "/" || event.target.matches("input")) return;
    event.preventDefault();
    byID(`view-${view}`).querySelector("input[type=search]")?.focus();
  });
  setInterval(countDown, 1000);
  showView();
  if (!onlyGrants) followEvents(changed);
}

start()
  .catch((error) => {
    closePage(error);
    schedule(interval);
  })
  .finally(() => document.addEventListener("visibilitychange", () => !document.hidden && update()));
