// One card for each replica.

import { byId, html, render, renderList, setAttributes } from "./dom.js";
import { capitalize, integer } from "./format.js";

/** @import { Replica, State } from "./types.js" */

/** @param {Replica} replica @param {State} state @returns {{text: string, tone: string}} */
function conditionOf(replica, state) {
  const cut = state.cut.filter((link) => link.includes(replica.id)).map(([a, b]) => (a === replica.id ? b : a));
  if (replica.process === "killed") return { text: "✕ Killed", tone: "bad down" };
  if (replica.process === "paused") return { text: "‖ Paused", tone: "warn down" };
  if (replica.strategy) return { text: `◆ Lying: ${replica.strategy}`, tone: "bad" };
  if (!replica.reachable) return { text: "✕ Unreachable", tone: "bad down" };
  if (cut.length === state.replicas.length - 1) return { text: "! Isolated", tone: "warn" };
  if (cut.length > 0) return { text: `! No link to ${cut.join(", ")}`, tone: "warn" };
  const claims = state.mode === "cluster";
  // The notice above the cards and doctor's findings explain a missing quorum.
  const health = replica.health.startsWith("no quorum") ? "no quorum" : replica.health;
  if (health !== "ok") return { text: claims ? `! Reports: ${health}` : `! ${capitalize(health)}`, tone: "warn" };
  if (!replica.active) return { text: claims ? "! Reports a view change" : "! Changing view", tone: "warn" };
  return { text: claims ? "✓ Claims to be healthy" : "✓ Healthy", tone: "" };
}

/** @param {Replica} replica @param {string} condition @param {boolean} claims */
function contents(replica, condition, claims) {
  const role = claims ? `claims: ${replica.role}` : replica.role;
  const figures = [
    ["view", integer(replica.view)],
    ["lag", integer(replica.lag)],
    ["executed", String(replica.executed ?? "–")],
    ["watermarks", replica.low_watermark === null ? "–" : `${replica.low_watermark}–${replica.high_watermark}`],
  ];
  return [
    html("header", {},
      html("h3", {}, `Replica ${replica.id}${replica.organisation ? ` (${replica.organisation})` : ""}`),
      html("span", { class: "pill" }, replica.role === null ? "silent" : role)),
    html("dl", {}, ...figures.map(([name, value]) => html("div", {}, html("dt", {}, name), html("dd", {}, value)))),
    html("footer", {}, html("p", {}, condition), replica.accused ? html("p", { class: "accused" }, "≠ Caught lying") : ""),
  ];
}

/** @param {State} state */
export function showReplicas(state) {
  renderList(byId("replicas"), state.replicas, (replica) => replica.id, () => html("li"), (card, replica) => {
    const { text, tone } = conditionOf(replica, state);
    setAttributes(card, { class: `replica ${tone}`, "data-role": replica.role });
    render(card, [replica, text], () => contents(replica, text, state.mode === "cluster"));
  });
}
