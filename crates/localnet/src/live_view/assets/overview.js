// The cluster as a whole: its summary, the warning about too many faults, findings, members and events.

import { byId, html, render, setText, setVisible } from "./dom.js";
import { capitalize, plural, timeOfDay } from "./format.js";

/** @import { ClusterEvent, Finding, State } from "./types.js" */

const MAX_EVENTS = 100;
/** @type {Record<string, [string, string]>} */
const SEVERITIES = { ok: ["good", "✓ ok"], warning: ["warn", "! warning"], critical: ["bad", "✕ critical"] };

/** @param {State} state */
function showFaults({ replicas, faults, f, quorum, findings }) {
  // A client that is shut out cannot tell whether any replica is faulty.
  const isShutOut = findings.some(({ code, severity }) => code === "RefusesClient" && severity === "critical");
  const hasTooMany = faults > f && !isShutOut;
  setVisible(byId("faults"), hasTooMany);
  if (!hasTooMany) return;
  const liars = replicas.filter((replica) => replica.strategy !== null || (replica.process === null && replica.accused)).length;
  const correct = replicas.length - faults;
  const liveness = correct < quorum
    ? `A quorum needs ${quorum} replicas and only ${correct} can be relied on, so requests may stall until enough recover.`
    : `The other ${correct} still form a quorum of ${quorum}, but progress is no longer guaranteed.`;
  const safety = liars > f
    ? `With ${liars} liars, correct replicas may also disagree, and a client may accept a false result.`
    : "Accepted results stay safe as long as at most f replicas lie.";
  setText(byId("faults-title"), `${plural(faults, "fault")} exceed f = ${f}.`);
  setText(byId("faults-text"), `f is the number of faulty replicas that the cluster tolerates. ${liveness} ${safety}`);
}

/** @param {Pick<Finding, "severity" | "message" | "advice">} finding */
function findingItem({ severity, message, advice }) {
  const [tone, label] = SEVERITIES[severity] ?? ["", severity];
  return html("li", {},
    html("span", { class: `pill ${tone}` }, label),
    html("div", {}, html("p", {}, capitalize(message)), html("p", { class: "hint" }, capitalize(advice ?? ""))));
}

/** @param {State} state */
export function showOverview(state) {
  const { name, replicas, f, quorum, epoch } = state;
  const facts = [name, plural(replicas.length, "replica"), `tolerates f = ${plural(f, "faulty replica")}`, `quorum ${quorum}`, `epoch ${epoch}`];
  render(byId("summary"), facts, () => facts.map((fact) => html("li", {}, fact)));
  showFaults(state);
  const findings = state.findings.length > 0 ? state.findings : [{ severity: "ok", message: "No findings.", advice: "" }];
  render(byId("findings"), findings, () => findings.map(findingItem));
  render(byId("members"), state.members, (members) => members.map(({ id, organisation, address, key }) =>
    html("tr", {},
      html("td", {}, organisation ? `${id} (${organisation})` : String(id)),
      html("td", { class: "mono" }, address ?? "–"),
      html("td", { class: "mono", title: key }, key))));
}

/** @param {ClusterEvent} event */
export function logEvent({ time, text }) {
  const list = byId("events");
  const item = html("li", { "data-time": time }, html("time", {}, timeOfDay(time)), html("span", {}, capitalize(text)));
  // An action is reported when it ends, with the time at which it began.
  list.insertBefore(item, [...list.children].find((other) => Number(other.dataset.time) <= time) ?? null);
  list.children[MAX_EVENTS]?.remove();
}
