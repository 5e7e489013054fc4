// Calls to the server, authorised by the token in the URL's fragment.

const RETRY_MS = 1000;
// The server sends its state several times a second, so a longer silence means that the connection is dead.
const SILENCE_MS = 10000;

export const token = new URLSearchParams(location.hash.slice(1)).get("token");
const headers = { Authorization: `Bearer ${encodeURIComponent(token ?? "")}` };

/** @param {string} path @param {RequestInit} options @returns {Promise<Response>} */
async function call(path, options) {
  const response = await fetch(path, options).catch(() => {
    throw new Error("The server does not answer. Check that pbft is still running.");
  });
  if (response.ok) return response;
  const body = await response.json().catch(() => ({}));
  throw Object.assign(new Error(body.error ?? `The server answered with status ${response.status}.`), { status: response.status });
}

/**
 * @param {{action: string} & Record<string, unknown>} command
 * @returns {Promise<{text: string, sequence: number | null, value: string | null}>}
 */
export async function control(command) {
  const options = { method: "POST", headers: { ...headers, "Content-Type": "application/json" }, body: JSON.stringify(command) };
  return (await call("api/control", options)).json();
}

/**
 * Whether the service takes puts and gets. Any other takes calls.
 * @param {{service: string}} state
 */
export const hasStore = ({ service }) => service === "kv";

/** @param {string} id @returns {Promise<Blob>} */
export const fetchEvidence = async (id) => (await call(`api/evidence/${encodeURIComponent(id)}`, { headers })).blob();

/**
 * Reads the stream until it ends.
 * @param {(line: any) => void} onLine
 */
async function readStream(onLine) {
  const abort = new AbortController();
  let watchdog = setTimeout(() => abort.abort(), SILENCE_MS);
  // A page in the back-forward cache would otherwise keep its connection, and with it the tracing.
  addEventListener("pagehide", () => abort.abort(), { signal: abort.signal });
  try {
    const response = await call("api/stream", { headers, signal: abort.signal });
    const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
    let partial = "";
    for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read()) {
      clearTimeout(watchdog);
      watchdog = setTimeout(() => abort.abort(), SILENCE_MS);
      const lines = (partial + chunk.value).split("\n");
      partial = lines.pop() ?? "";
      for (const line of lines.filter(Boolean)) {
        try {
          onLine(JSON.parse(line));
        } catch (error) {
          reportError(error);
        }
      }
    }
  } finally {
    clearTimeout(watchdog);
    abort.abort();
  }
}

/**
 * Follows the stream, and reconnects whenever it ends. Returns only if the server refuses the token.
 * @param {(line: any) => void} onLine @param {() => void} onLost
 */
export async function subscribe(onLine, onLost) {
  for (;;) {
    const error = await readStream(onLine).catch((error) => error);
    if (error?.status === 401 || error?.status === 403) return;
    onLost();
    await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
  }
}
