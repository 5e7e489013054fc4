// Verified proofs that a replica lied: its signed statements side by side, and the download.

import { fetchEvidence } from "./api.js";
import { byId, fieldList, html, render, renderList, setText, setVisible } from "./dom.js";
import { capitalize, replicaNames } from "./format.js";

/** @import { Evidence, Statement } from "./types.js" */

/** @param {Statement} statement @param {number} index @param {Statement[]} all */
function statementCard(statement, index, all) {
  const { kind, signer, view, sequence, digest, signature, sent_to: recipients } = statement;
  const conflicts = all.some((other) => other !== statement && other.kind === kind);
  // View-changes and new-views have no digest, so their signatures show that they differ.
  const differing = !conflicts ? null : digest === null ? "signature" : "digest";
  const sentTo = recipients.length > 0 ? replicaNames(recipients) : null;
  /** @type {[string, Node | string][]} */
  const fields = Object.entries({ view, sequence, digest, "sent to": sentTo, signature })
    .filter(([, value]) => value !== null)
    .map(([name, value]) => (name === differing ? [`${name} ≠`, html("mark", {}, String(value))] : [name, String(value)]));
  const title = `${capitalize(kind)}${conflicts ? ` ${String.fromCharCode(65 + index)}` : ""}, signed by replica ${signer}`;
  return html("div", { class: "statement" }, html("h3", {}, title), fieldList(fields));
}

/** @param {string} id @param {HTMLElement} status */
async function download(id, status) {
  const name = `${id.slice(0, 12)}.evidence`;
  try {
    const url = URL.createObjectURL(await fetchEvidence(id));
    html("a", { href: url, download: name }).click();
    setTimeout(() => URL.revokeObjectURL(url), 60000);
    setText(status, `Anyone can check it offline: pbft evidence verify ${name} --genesis genesis.toml`);
  } catch (error) {
    setText(status, `The download failed. ${error.message}`);
  }
}

/** @param {Evidence} evidence @param {boolean} expanded */
function proof({ id, description, epoch, is_member }, expanded) {
  const formerMember = is_member ? "" : ` (in epoch ${epoch}; no longer a member)`;
  const status = html("p", { class: "hint", role: "status" });
  const button = html("button", { class: "small" }, "Download evidence");
  button.addEventListener("click", () => download(id, status));
  return html("article", { class: "proof" },
    html("details", { open: expanded ? "" : null },
      html("summary", {}, html("span", { class: "pill bad" }, "≠ Verified lie"), ` ${capitalize(description)}${formerMember}`),
      html("div", { class: "statements" })),
    button,
    status);
}

/** @param {Evidence[]} evidence */
export function showEvidence(evidence) {
  setVisible(byId("no-evidence"), evidence.length === 0);
  // The latest offence comes first, and its proposals before the votes for them.
  const rank = (/** @type {Evidence} */ { statements }) => Number(statements[0]?.kind !== "pre-prepare");
  const sorted = evidence.toSorted((a, b) => b.epoch - a.epoch || b.view - a.view || rank(a) - rank(b));
  const create = (/** @type {Evidence} */ item) => proof(item, item === sorted[0]);
  renderList(byId("evidence"), sorted, (item) => `${item.id} ${item.is_member}`, create, (element, { statements }) => {
    // The order of the digests assigns A and B, as in the diagram.
    const lettered = statements.toSorted((a, b) => (a.digest ?? "").localeCompare(b.digest ?? ""));
    render(element.querySelector(".statements"), lettered, () => lettered.map(statementCard));
  });
}
