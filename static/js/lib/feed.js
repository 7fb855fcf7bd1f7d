// One websocket of a page: keeps it connected, polls without it, and checks that the page has what zkdash has sent.
// hx-ws opens it and swaps its messages. docs/contributing/live-pages.md describes them.
import { set as setClock } from "./clock.js";
import { findFault, readStamp } from "./stamp.js";

const SILENCE_MS = 6000; // three heartbeats
const MAX_DELAY_MS = 3000; // messages that arrive this late have queued up somewhere
const POLL_MS = 5000;
const RETRY_MS = 2000;
const POLL_TIMEOUT_MS = 4000;
const REVOKED = 1008; // the close code of a shared link that has ended
const REFUSED = [400, 401, 403, 410]; // signed out, or the page no longer exists: a reload says why

const moment = () => [performance.now(), Date.now()];
/** The first clock may stop while the machine sleeps, and the second may be set back. */
const since = ([steady, wall]) => Math.max(performance.now() - steady, Date.now() - wall);
const sleep = (ms) => new Promise((resolve) => { setTimeout(resolve, ms); });
const isTyping = () => document.activeElement?.matches("input, textarea") && document.activeElement.value !== document.activeElement.defaultValue;

export class Feed {
  socket = "connecting"; // or "open", "closed"
  hasFailed = false; // whether a new websocket didn't work either
  isAnswered = null; // whether the last poll was answered; null before the first
  fault = ""; // how the page differs from what zkdash has sent
  needsReload = false;

  #element;
  #onChange;
  #connection;
  #attemptAt = moment();
  #heardAt = moment();
  #agedAt = moment();
  #ageMs = 0;
  #fastest = Infinity; // the smallest difference between the browser's clock and a heartbeat's time
  #messages = 0;
  #stamps = new Map();
  #isRepairing = false;
  #isPolling = false;
  #hasWorked = false;
  #watchdog = 0;

  constructor(element, onChange) {
    this.#element = element;
    this.#onChange = onChange;
    this.#heard();
  }

  /** How long ago the content was last known to be current. */
  get ageMs() { return this.#ageMs + since(this.#agedAt); }

  /** How long ago the last working websocket ended, or the first one was opened. */
  get offlineMs() { return since(this.#attemptAt); }

  connect() {
    htmx.process(this.#element, true); // closes the old websocket, even one that will never answer
  }

  /** Replace the websocket if it has been silent for too long. */
  check() {
    if (this.socket === "closed" || since(this.#heardAt) < SILENCE_MS || !this.#element.isConnected) return;
    this.onClose();
    this.connect();
  }

  onConnecting(connection) {
    if (this.socket === "open") this.#attemptAt = moment();
    this.socket = "connecting";
    this.#connection = connection;
    this.#fastest = Infinity;
    this.#messages = 0;
    this.#stamps.clear();
    this.#heard();
  }

  onClose(code) {
    if (this.socket === "open") this.#attemptAt = moment();
    else this.hasFailed = true;
    this.socket = "closed";
    if (code === REVOKED) this.needsReload = true;
    else this.#pollUntilOpen();
    this.#onChange();
  }

  /** Returns whether htmx should swap the message. */
  onMessage(connection, text) {
    if (connection !== this.#connection) return false;
    this.#heard();
    if (!text.startsWith("{")) return true;
    this.#onHeartbeat(JSON.parse(text));
    return false;
  }

  onSwapped(connection, text) {
    const stamp = readStamp(text);
    if (!stamp || connection !== this.#connection) return;
    this.#messages += 1;
    this.#stamps.set(stamp.route, stamp);
    const fault = findFault([stamp]);
    if (fault && this.socket === "open") this.#repair(fault);
  }

  #heard() {
    this.#heardAt = moment();
    clearTimeout(this.#watchdog);
    // In hidden tabs, browsers delay repeating timers by up to a minute, but not those that an event has set.
    this.#watchdog = setTimeout(() => this.check(), SILENCE_MS + 100);
  }

  #onHeartbeat(heartbeat) {
    const offset = performance.now() - heartbeat.now;
    this.#fastest = Math.min(this.#fastest, offset);
    if (offset - this.#fastest > MAX_DELAY_MS) return this.connect();

    Object.assign(this, { socket: "open", hasFailed: false, isAnswered: null });
    if (heartbeat.whole) {
      this.#isRepairing = false;
      this.#messages = heartbeat.messages;
      this.needsReload = false;
    }
    const fault = heartbeat.messages === this.#messages ? findFault(this.#stamps.values()) : "skipped";
    if (fault) this.#repair(fault);
    else if (!this.#isRepairing) this.fault = "";
    this.#take(heartbeat);
  }

  #take({ now, age_ms: ageMs, version }) {
    setClock(now);
    if (version && !import.meta.url.includes(`/${version}/`)) this.#reload(); // zkdash was upgraded
    if (ageMs !== null && !this.fault && !this.needsReload) {
      this.#ageMs = ageMs;
      this.#agedAt = moment();
      this.#hasWorked = true;
    }
    document.dispatchEvent(new CustomEvent("zkdash:clock"));
    this.#onChange();
  }

  #repair(fault) {
    if (this.#isRepairing) return;
    if (this.fault) return this.#reload(); // fetching the content again hasn't helped
    console.warn(`zkdash: the page differs from what it was sent (${fault}), and fetches its content again`);
    this.fault = fault;
    this.#isRepairing = true;
    this.#connection.socket.send(fault);
    this.#onChange();
  }

  #reload() {
    this.needsReload = true;
    if (this.#hasWorked && !isTyping()) location.reload(); // a page that has never worked would reload forever
  }

  async #pollUntilOpen() {
    if (this.#isPolling) return;
    this.#isPolling = true;
    await sleep(Math.random() * 500); // after a restart, not all pages ask at once
    while (this.socket !== "open" && this.#element.isConnected) {
      await this.#poll();
      // Only after an answer: Firefox delays websockets by up to a minute if many have failed.
      if (this.isAnswered && this.socket === "closed") this.connect();
      this.#onChange();
      await sleep(this.isAnswered ? POLL_MS : RETRY_MS);
    }
    this.#isPolling = false;
  }

  async #poll() {
    const url = this.#element.getAttribute("hx-ws:connect");
    const response = await fetch(url, { signal: AbortSignal.timeout(POLL_TIMEOUT_MS) }).catch(() => null);
    const text = await response?.text().catch(() => null) ?? null;
    if (this.socket === "open" || !this.#element.isConnected) return; // the websocket's messages are newer

    const heartbeat = response?.headers.get("Zkdash-Heartbeat");
    if (text !== null && heartbeat) {
      this.isAnswered = true;
      this.needsReload = false;
      this.fault = "";
      await htmx.swap({ sourceElement: this.#element, target: this.#element, swap: "none", text });
      this.#take(JSON.parse(heartbeat));
    } else {
      this.isAnswered = false;
      if (REFUSED.includes(response?.status)) this.#reload();
    }
  }
}
