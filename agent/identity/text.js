// SPDX-License-Identifier: Apache-2.0

// What the bar says.
/* exported timeLeft, barContent */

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
/**
 * @param {number} seconds
 * @param {number} received when that was true, by Date.now
 */
function timeLeft(seconds, received) {
  const s = Math.max(0, Math.round(seconds - (Date.now() - received) / 1000));
  if (s < 60) return `${s} s`;
  return s < 3600 ? `${Math.floor(s / 60)} min` : `${Math.floor(s / 3600)} h ${Math.floor((s % 3600) / 60)} min`;
}

/**
 * Returns what the bar says. A closed bar comes back when the stage changes.
 * @param {Status} status
 * @param {number} received when, by Date.now
 * @param {Status | undefined} first the status with the user who opened the page
 * @returns {Content}
 */
function barContent(status, received, first) {
  const span = (/** @type {number} */ seconds) => timeLeft(seconds, received);

  const whole = sessionContent(status);
  const grant = whole.severe ? undefined : grantContent(status, whole);
  const parts = [userContent(status), noticeContent(status), grant, whole].flatMap((p) => (p?.stage ? [p] : []));
  return {
    stage: parts.map((part) => part.stage).join(", "),
    text: parts.map((part) => part.text).join(" "),
    action: whole.stage ? whole.action : "",
    severe: parts.some((part) => part.severe),
  };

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
    const text = `Your ${grant.grant} grant expires in ${span(grant.left_seconds)}. ` +
      `You may lose access to parts of this application.`;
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
      return { stage: "idle", text: `Your session expires in ${left} due to inactivity. Press any key.`, action: "" };
    }
    const stage = s.warning ? (s.left_seconds > 60 ? "soon" : "last minute") : "";
    if (!s.extendable) return { stage, text: `Your session expires in ${left}. Save your work.`, action: "" };
    return { stage, text: `Your session expires in ${left}.`, action: "Extend" };
  }

  /**
   * Returns what the bar says if policy ends the use of this application before the session ends.
   * @param {NonNullable<Status["access"]>} access
   * @returns {Content}
   */
  function accessContent(access) {
    if (access.left_seconds <= 0 && access.extendable) {
      const text = "This application requires a more recent sign-in.";
      return { stage: "ended", text, action: "Extend", severe: true };
    }
    if (access.left_seconds <= 0) {
      return { stage: "ended", text: "Policy no longer allows you to use this application.", action: "", severe: true };
    }

    const stage = access.left_seconds > 60 ? "access ends soon" : "last minute of access";
    const text = `Your access to this application expires in ${span(access.left_seconds)}.`;
    if (access.extendable) return { stage, text, action: "Extend" };
    return { stage, text: `${text} Save your work.`, action: "" };
  }
}
