// One websocket of a page: keeps it connected, polls without it, and checks that the page has what zkdash has sent.
// hx-ws opens it and swaps its messages. docs/contributing/live-pages.md describes them.
import { setClock } from "./clock.js";
import { hasTypedText } from "./reload.js";
import { reportResponse, request } from "./request.js";
import { findFault, readStamp } from "./stamp.js";

// Three heartbeats.
const MAX_SILENCE_MS = 6000;
// Messages that arrive this late have queued up somewhere.
const MAX_DELAY_MS = 3000;
const POLL_INTERVAL_MS = 5000;
const POLL_RETRY_DELAY_MS = 2000;
const POLL_TIMEOUT_MS = 4000;
// The close code and the HTTP status of a share link that has ended.
const REVOKED = 1008;
const GONE = 410;
// Signed out, or the page no longer exists: a reload says why.
const REFUSED = [400, 401, 403];

const readClocks = () => ({ steady: performance.now(), wall: Date.now() });
// The steady clock may stop while the machine sleeps, and the wall clock may be set back.
const msSince = ({ steady, wall }) => Math.max(performance.now() - steady, Date.now() - wall);
const reportEnd = () => document.dispatchEvent(new CustomEvent("zkdash:link-ended"));
const sleep = (ms) => new Promise((resolve) => { setTimeout(resolve, ms); });

export class Feed {
  /** "connecting", "open" or "closed". */
  socket = "connecting";
  /** Whether a new websocket didn't work either. */
  hasFailed = false;
  /** Whether the last poll was answered; null before the first. */
  isAnswered = null;
  /** Whether the last poll failed because the user has to sign in. */
  needsSignIn = false;
  /** How the page differs from what zkdash has sent. */
  fault = "";
  needsReload = false;

  #element;
  #onChange;
  #connection;
  #attemptAt = readClocks();
  #lastMessageAt = readClocks();
  #ageMeasuredAt = readClocks();
  #ageMs = 0;
  /** The smallest difference between the browser's clock and a heartbeat's time. */
  #minOffsetMs = Infinity;
  #messageCount = 0;
  #stamps = new Map();
  #isRepairing = false;
  #isPolling = false;
  #hasWorked = false;
  #watchdog = 0;

  constructor(element, onChange) {
    this.#element = element;
    this.#onChange = onChange;
    this.#resetWatchdog();
  }

  /** How long ago the content was last known to be current. */
  get ageMs() { return this.#ageMs + msSince(this.#ageMeasuredAt); }

  /** How long ago the last working websocket ended, or the first one was opened. */
  get offlineMs() { return msSince(this.#attemptAt); }

  /** This also closes the old websocket, even one that will never answer. */
  connect() {
    htmx.process(this.#element, true);
  }

  reconnectIfSilent() {
    if (this.socket === "closed" || msSince(this.#lastMessageAt) < MAX_SILENCE_MS || !this.#element.isConnected) return;
    this.onClose();
    this.connect();
  }

  onConnecting(connection) {
    if (this.socket === "open") this.#attemptAt = readClocks();
    this.socket = "connecting";
    this.#connection = connection;
    this.#minOffsetMs = Infinity;
    this.#messageCount = 0;
    this.#stamps.clear();
    this.#resetWatchdog();
  }

  onClose(code) {
    if (this.socket === "open") this.#attemptAt = readClocks();
    else this.hasFailed = true;
    this.socket = "closed";
    if (code === REVOKED) reportEnd();
    else this.#pollUntilOpen();
    this.#onChange();
  }

  /** Returns whether htmx should swap the message. */
  onMessage(connection, text) {
    if (connection !== this.#connection) return false;
    this.#resetWatchdog();
    if (!text.startsWith("{")) return true;
    this.#onHeartbeat(JSON.parse(text));
    return false;
  }

  onSwapped(connection, text) {
    const stamp = readStamp(text);
    if (!stamp || connection !== this.#connection) return;
    this.#messageCount += 1;
    this.#stamps.set(stamp.route, stamp);
    const fault = findFault([stamp]);
    if (fault && this.socket === "open") this.#repair(fault);
  }

  #resetWatchdog() {
    this.#lastMessageAt = readClocks();
    clearTimeout(this.#watchdog);
    // In hidden tabs, browsers delay repeating timers by up to a minute, but not those that an event has set.
    this.#watchdog = setTimeout(() => this.reconnectIfSilent(), MAX_SILENCE_MS + 100);
  }

  #onHeartbeat(heartbeat) {
    const offset = performance.now() - heartbeat.now;
    this.#minOffsetMs = Math.min(this.#minOffsetMs, offset);
    if (offset - this.#minOffsetMs > MAX_DELAY_MS) return this.connect();

    Object.assign(this, { socket: "open", hasFailed: false, isAnswered: null, needsSignIn: false });
    if (heartbeat.whole) {
      reportResponse();
      this.#isRepairing = false;
      this.#messageCount = heartbeat.messages;
      this.needsReload = false;
    }

    const fault = heartbeat.messages === this.#messageCount ? findFault(this.#stamps.values()) : "skipped";
    if (fault) this.#repair(fault);
    else if (!this.#isRepairing) this.fault = "";
    this.#applyHeartbeat(heartbeat);
  }

  #applyHeartbeat({ now, age_ms: ageMs, version }) {
    setClock(now);
    const wasUpgraded = version && !import.meta.url.includes(`/${version}/`);
    if (wasUpgraded) this.#reload();

    if (ageMs !== null && !this.fault && !this.needsReload) {
      this.#ageMs = ageMs;
      this.#ageMeasuredAt = readClocks();
      this.#hasWorked = true;
    }
    document.dispatchEvent(new CustomEvent("zkdash:clock"));
    this.#onChange();
  }

  #repair(fault) {
    if (this.#isRepairing) return;
    // Fetching the content again hasn't helped.
    if (this.fault) return this.#reload();

    console.warn(`zkdash: the page differs from what it was sent (${fault}), and fetches its content again`);
    this.fault = fault;
    this.#isRepairing = true;
    this.#connection.socket.send(fault);
    this.#onChange();
  }

  #reload() {
    this.needsReload = true;
    // A page that has never worked would reload forever.
    if (this.#hasWorked && !hasTypedText()) location.reload();
  }

  async #pollUntilOpen() {
    if (this.#isPolling) return;
    this.#isPolling = true;

    // After a restart, not all pages ask at once.
    await sleep(Math.random() * 500);
    while (this.socket !== "open" && this.#element.isConnected) {
      // The user may be signing in in another tab, which each new redirect would disturb.
      if (!(this.needsSignIn && document.hidden)) await this.#poll();
      // Only after an answer: Firefox delays websockets by up to a minute if many have failed.
      if (this.isAnswered && this.socket === "closed") this.connect();
      this.#onChange();
      await sleep(this.isAnswered ? POLL_INTERVAL_MS : POLL_RETRY_DELAY_MS);
    }
    this.#isPolling = false;
  }

  async #poll() {
    const url = this.#element.getAttribute("hx-ws:connect");
    const options = { redirect: "manual", signal: AbortSignal.timeout(POLL_TIMEOUT_MS) };
    const { response, failure } = await request(url, options)
      .then((result) => ({ response: result }), (error) => ({ failure: error }));
    const text = await response?.text().catch(() => null) ?? null;
    // The websocket's messages are newer.
    if (this.socket === "open" || !this.#element.isConnected) return;

    this.needsSignIn = failure?.needsSignIn ?? false;
    const heartbeat = response?.headers.get("Zkdash-Heartbeat");
    if (text !== null && heartbeat) {
      this.isAnswered = true;
      this.needsReload = false;
      this.fault = "";
      await htmx.swap({ sourceElement: this.#element, target: this.#element, swap: "none", text });
      this.#applyHeartbeat(JSON.parse(heartbeat));
    } else {
      this.isAnswered = false;
      if (response?.status === GONE) reportEnd();
      else if (REFUSED.includes(response?.status)) this.#reload();
    }
  }
}
