// The fields of the selected message.

import { byId, fieldList, html, render, setText } from "./dom.js";
import { capitalize, duration, partyName } from "./format.js";
import { isLost } from "./rounds.js";

/** @import { Message } from "./types.js" */

/** @type {Record<string, string>} */
const PURPOSES = {
  request: "The client asks for an operation.",
  "pre-prepare": "The primary proposes a batch for a sequence number.",
  prepare: "The sender says which proposal it accepted. The primary's prepare counts only for the fast path.",
  commit: "The sender has seen a quorum accept the proposal.",
  reply: "The sender executed the request and reports the result.",
  checkpoint: "The sender vouches for the digest of its state.",
  suspect: "The sender finds the primary late or faulty.",
  "view-change": "The sender leaves its view and reports all that it prepared and, in protocol version 2, its last votes.",
  "new-view": "The new primary proves that a quorum asked for its view.",
  evidence: "The sender passes on proof that a replica lied.",
};

/** @param {Message} message @param {number} start @returns {[string, string][]} */
function fieldsOf(message, start) {
  const { sent, received, epoch, view, sequence, digest, signer, signature, fields } = message;
  const offset = (/** @type {number} */ time) => `+${duration((time - start) / 1000)}`;
  const times = { sent: offset(sent), received: isLost(message) ? "not delivered" : received && offset(received) };
  const { operation, result } = fields;
  const all = { operation, result, ...times, epoch, view, sequence, signer, digest, signature, ...fields };
  return Object.entries(all)
    .filter(([, value]) => value !== null && value !== undefined)
    .map(([name, value]) => [name.replaceAll("_", " "), String(value)]);
}

/** @param {Message | undefined} message @param {number} start The time of the round's first message. */
export function showMessage(message, start) {
  const title = message ? `${capitalize(message.kind)}: ${partyName(message.from)} → ${partyName(message.to)}` : "Message";
  setText(byId("message-title"), title);
  render(byId("message"), message ?? null, () =>
    message
      ? [html("p", { class: "hint" }, PURPOSES[message.kind] ?? ""), fieldList(fieldsOf(message, start))]
      : [html("p", { class: "hint" }, "Click an arrow, or step through the diagram, to see a message's fields and signature.")]);
}
