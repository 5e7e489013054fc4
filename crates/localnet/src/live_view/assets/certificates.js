// The signers of each quorum that one replica holds, and of the client's.

import { byId, html, render, setOptions, setVisible } from "./dom.js";
import { isComplete, quorumsAt, skipsCommit } from "./quorums.js";

/** @import { Quorum, Round } from "./types.js" */

/** @type {Record<string, (needed: number) => [string, string]>} */
const WORDING = {
  prepare: (needed) => ["Prepared", `pre-prepare (square) + ${needed - 1} backups' prepares`],
  commit: (needed) => ["Committed", `${needed} matching commits`],
  fast: (needed) => ["Fast commit", `matching prepares from all ${needed}`],
  reply: (needed) => ["Accepted by the client", `f + 1 = ${needed} matching replies`],
  "view-change": (needed) => ["View-change quorum", `The new primary needs ${needed} view-changes to send its new-view.`],
  checkpoint: (needed) => ["Stable checkpoint", `${needed} matching checkpoints`],
};

/** @param {Quorum} quorum */
function card(quorum) {
  const { kind, signers, proposer, needed } = quorum;
  const [title, rule] = WORDING[kind](needed);
  const slots = Array.from({ length: needed }, (_, index) => {
    const id = signers[index];
    if (id === undefined) return html("li", { "aria-label": "missing" });
    return html("li", { class: id === proposer ? "signed proposer" : "signed", title: `Replica ${id}` }, String(id));
  });
  return html("div", { class: "quorum", "data-kind": kind },
    html("h3", {}, title, html("span", {}, `${isComplete(quorum) ? "✓ " : ""}${signers.length} of ${needed}`)),
    html("ul", { class: "signers", "aria-label": "Replicas" }, ...slots),
    html("p", { class: "hint" }, rule));
}

/** @param {Round} round @param {number} position @param {number} holder */
export function showCertificates(round, position, holder) {
  const select = byId("holder");
  setVisible(byId("certificates"), true);
  setOptions(select, Array.from({ length: round.size.n }, (_, id) => [id, `replica ${id}`]));
  if (select.value !== String(holder)) select.value = String(holder);
  const held = quorumsAt(round, position, holder).filter(({ kind }) => kind !== "commit" || !skipsCommit(round));
  const quorums = [...held, ...quorumsAt(round, position, "client")];
  render(byId("quorums"), quorums, () => quorums.map(card));
}
