// Background requests. Only zkdash's own responses get through; background.js reports and retries the others.
import { hasTypedText, noteThatPageWorks } from "./reload.js";

// Proxies replace the header Server.
const OWN_HEADER = "Zkdash-Response";
const CHECK_TIMEOUT_MS = 4000;

/** zkdash didn't respond. A proxy may have, and it may want the user to sign in. */
export class NoResponse extends Error {
  constructor(message, { needsSignIn = false, mayReload = false } = {}) {
    super(message);
    Object.assign(this, { name: "NoResponse", needsSignIn, mayReload });
  }
}

const signInRequired = () => new NoResponse("Your session has expired.", { needsSignIn: true, mayReload: true });

/** Like fetch, but throws NoResponse unless the response is zkdash's. */
export async function request(url, options = {}) {
  let response;
  try {
    response = await fetch(url, options);
  } catch (error) {
    if (error.name === "AbortError") throw error;
    const mayBeRedirect = options.redirect !== "manual" && !options.signal?.aborted;
    const failure = mayBeRedirect && await isRedirected(url, options.headers)
      ? signInRequired() : new NoResponse("zkdash isn't responding.");
    throw report(failure, url, options);
  }

  const failure = findFailure(response);
  if (failure) throw report(failure, url, options);
  reportResponse();
  return response;
}

/** To scripts, a redirect to another site looks like a network error, unless they don't follow it. */
async function isRedirected(url, headers) {
  const options = { method: "HEAD", headers, redirect: "manual", signal: AbortSignal.timeout(CHECK_TIMEOUT_MS) };
  const response = await fetch(url, options).catch(() => null);
  return response?.type === "opaqueredirect";
}

function findFailure({ headers, status, ok, type, redirected }) {
  // zkdash's own 401 leads to its sign-in page, and what was typed would be lost.
  if (headers.has(OWN_HEADER)) return status === 401 && hasTypedText() ? signInRequired() : null;
  if (type === "opaqueredirect" || status === 401 || (redirected && ok)) return signInRequired();
  // This may also be a maintenance page or a firewall's. After a reload, no script would be left to try again.
  if (ok || status === 403) return new NoResponse("A proxy responded instead of zkdash.", { needsSignIn: true });
  return new NoResponse(`zkdash isn't responding (HTTP ${status} from a proxy).`);
}

function report(failure, url, { headers, pageUrl }) {
  document.dispatchEvent(new CustomEvent("zkdash:no-response", { detail: { failure, url, headers, pageUrl } }));
  return failure;
}

export function reportResponse() {
  noteThatPageWorks();
  document.dispatchEvent(new CustomEvent("zkdash:response"));
}
