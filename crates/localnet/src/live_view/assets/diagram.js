// The sequence diagram: one lane for each party and one column for each phase.

import { setAttributes, setText, svg } from "./dom.js";
import { capitalize, partyName } from "./format.js";
import { holdersOf, isComplete, quorumsAt, skipsCommit } from "./quorums.js";
import { FLIGHT, isLost, primaryOf, proposedDigests } from "./rounds.js";

/** @import { Party, Round, Step } from "./types.js" */
/**
 * @typedef {{step: Step, group: SVGElement, lost: boolean, progress: number, x1: number, y1: number, x2: number,
 *   y2: number}} Arrow
 */

const HEADING_HEIGHT = 24;
const LOST_GAP = 10;
const NARROW_WIDTH = 520;
// The relative widths of columns, by default 1.
const WEIGHTS = { request: 0.7, prepare: 1.3, commit: 1.3 };
const NARROW_WEIGHTS = { request: 0.7, prepare: 1.1, commit: 1.1, reply: 0.8 };
const TALLY_PHASES = ["prepare", "commit", "reply", "view-change", "checkpoint"];

/**
 * The coordinates of lanes and columns.
 * @param {Round} round @param {number} width @param {number} height
 */
function layout(round, width, height) {
  const narrow = width < NARROW_WIDTH;
  const left = narrow ? 42 : 74;
  const tallyWidth = narrow ? 24 : 38;
  const weights = round.phases.map((kind) => (narrow ? NARROW_WEIGHTS : WEIGHTS)[kind] ?? 1);
  const sum = (/** @type {number} */ count) => weights.slice(0, count).reduce((a, b) => a + b, 0);
  const laneHeight = (height - HEADING_HEIGHT) / (round.size.n + 1);
  return {
    narrow,
    width,
    height,
    tallyWidth,
    x: (/** @type {number} */ column) => left + ((width - left) * sum(column)) / sum(weights.length),
    y: (/** @type {Party} */ party) => Math.round(HEADING_HEIGHT + laneHeight * (party === "client" ? 0.5 : party + 1.5)) + 0.5,
  };
}
/** @typedef {ReturnType<typeof layout>} Layout */

/** @param {Round} round @returns {Party[]} */
const partiesOf = (round) => ["client", ...Array(round.size.n).keys()];

/**
 * Whether a replica neither sent nor received anything.
 * @param {Round} round @param {Party} party
 */
function isSilent(round, party) {
  const involved = round.steps.some(({ message }) => message.from === party || (message.to === party && message.received !== null));
  return party !== "client" && round.view !== null && !involved;
}

/** @param {Round} round @param {number} column @param {Layout} at */
function band(round, column, at) {
  const kind = round.phases[column];
  const skipped = at.narrow ? "skipped" : "commit (skipped)";
  const [left, right] = [at.x(column), at.x(column + 1)];
  return svg("g", { class: "band", "data-kind": kind },
    svg("rect", { x: left + 1, width: Math.max(0, right - left - 2), height: at.height, rx: 6 }),
    svg("text", { x: (left + right) / 2, y: 17 }, kind === "commit" && skipsCommit(round) ? skipped : kind));
}

/** @param {Round} round @param {Party} party @param {Layout} at */
function lane(round, party, at) {
  const y = at.y(party);
  const isPrimary = party === primaryOf(round);
  const liar = isPrimary && proposedDigests(round).length > 1;
  const silent = isSilent(round, party);
  const role = round.type === "view-change" && !at.narrow ? "new primary" : "primary";
  const note = liar ? "liar" : isPrimary ? role : silent ? "silent" : "";
  const name = at.narrow && party !== "client" ? `R${party}` : capitalize(partyName(party));
  return svg("g", { class: `lane${liar ? " liar" : ""}${silent ? " silent" : ""}` },
    svg("line", { x1: at.x(0), x2: at.width, y1: y, y2: y }),
    svg("text", { x: 2, y: y + (note ? 0 : 4) }, name),
    svg("text", { class: "note", x: 2, y: y + 11 }, note));
}

/** @param {Round} round @param {Layout} at @returns {Arrow[]} */
function arrowsOf(round, at) {
  const digests = proposedDigests(round);
  return round.steps.map((step) => {
    const { message, column, end } = step;
    const lost = isLost(message) || (message.kind === "request" && isSilent(round, message.to));
    const x1 = at.x(column) + 4;
    const right = at.x(column + 1) - (TALLY_PHASES.includes(message.kind) ? at.tallyWidth + 5 : 6);
    // Earlier arrivals land further left. An undelivered message stops short.
    const arrival = right - (right - x1) * 0.6 * (column + 1 - end);
    const y1 = at.y(message.from);
    const reach = lost ? 1 - LOST_GAP / Math.hypot(arrival - x1, at.y(message.to) - y1) : 1;
    const [x2, y2] = [x1 + (arrival - x1) * reach, y1 + (at.y(message.to) - y1) * reach];
    const variant = digests.length > 1 ? digests.indexOf(message.digest) : -1;
    const classes = `arrow${lost ? " lost" : ""}${variant > 0 ? " conflicting" : ""}`;
    const group = svg("g", { class: classes, "data-kind": message.kind, "data-to": message.to },
      svg("path", { class: "shaft" }),
      svg("path", { class: "tip" }),
      svg("path", { class: "target", d: `M${x1} ${y1}L${x2} ${y2}` }));
    if (variant >= 0 && message.kind === "pre-prepare") {
      group.append(svg("text", { class: "variant", x: x2 - 2, y: y2 + (y2 > y1 ? 13 : -5) }, String.fromCharCode(65 + variant)));
    }
    return { step, group, lost, x1, y1, x2, y2, progress: -1 };
  });
}

/** @param {Arrow} arrow @param {number} progress From 0, not sent, to 1, arrived. */
function drawArrow(arrow, progress) {
  if (arrow.progress === progress) return;
  arrow.progress = progress;
  const { group, x1, y1, x2, y2 } = arrow;
  setAttributes(group, { display: progress > 0 ? null : "none" });
  if (progress === 0) return;
  const [x, y] = [x1 + (x2 - x1) * progress, y1 + (y2 - y1) * progress];
  const angle = Math.atan2(y2 - y1, x2 - x1);
  const barb = (/** @type {number} */ turn) => `${x - 6 * Math.cos(angle + turn)} ${y - 6 * Math.sin(angle + turn)}`;
  const lost = progress === 1 && arrow.lost;
  group.classList.toggle("in-flight", progress < 1);
  group.children[0].setAttribute("d", `M${x1} ${y1}L${x} ${y}`);
  group.children[1].setAttribute("d", lost ? `M${x - 3} ${y - 3}l6 6m0 -6l-6 6` : `M${barb(0.4)}L${x} ${y}L${barb(-0.4)}`);
}

/**
 * The counter at the end of a phase on one lane.
 * @param {number} column @param {Party} party @param {Layout} at
 */
function tally(column, party, at) {
  const box = { width: at.tallyWidth, height: 16, rx: 4 };
  return svg("g", { transform: `translate(${at.x(column + 1) - at.tallyWidth - 3} ${at.y(party) - 8})` },
    svg("rect", box),
    svg("rect", { ...box, class: "level" }),
    svg("text", { x: at.tallyWidth / 2, y: 11.5 }));
}

/**
 * The replicas that only the fast path commits. Their counter in the commit column shows the prepares instead.
 * @param {Round} round @returns {Party[]}
 */
function fastLanesOf(round) {
  const ordinary = holdersOf(round, "commit");
  return holdersOf(round, "fast").filter((id) => !ordinary.includes(id));
}

export class Diagram {
  #root = svg("svg", { "aria-hidden": true });
  #container;
  /**
   * @type {{round: Round, at: Layout, bands: SVGElement[], arrows: Arrow[], fastLanes: Party[],
   *   tallies: Map<string, SVGElement>} | null}
   */
  #scene = null;
  #size = { width: 0, height: 0 };
  #arrived = -1;

  /** @param {HTMLElement} container @param {(step: Step) => void} onSelect @param {() => void} onResize */
  constructor(container, onSelect, onResize) {
    this.#container = container;
    container.append(this.#root);
    container.addEventListener("click", (event) => {
      const arrow = this.#scene?.arrows.find(({ group }) => group.contains(/** @type {Node} */ (event.target)));
      if (arrow) onSelect(arrow.step);
    });
    new ResizeObserver(([{ contentRect }]) => {
      this.#size = contentRect;
      this.#scene = null;
      requestAnimationFrame(onResize);
    }).observe(container);
  }

  /** @param {Round} round @param {number} position @param {Step | undefined} selected Hides the messages in flight. */
  draw(round, position, selected) {
    if (this.#size.width === 0) return;
    if (this.#scene?.round !== round) this.#build(round);
    const { bands, arrows } = this.#scene;
    const current = selected?.column ?? (position < round.phases.length ? Math.ceil(position) - 1 : -1);
    bands.forEach((element, column) => element.classList.toggle("current", column === current));
    this.#root.classList.toggle("has-selection", selected !== undefined);
    for (const arrow of arrows) {
      const remaining = (arrow.step.end - position) / FLIGHT;
      drawArrow(arrow, remaining <= 0 ? 1 : selected || remaining > 0.99 ? 0 : 1 - remaining);
      arrow.group.classList.toggle("selected", arrow.step === selected);
    }
    const arrived = round.steps.findLastIndex((step) => step.end <= position) + 1;
    if (arrived !== this.#arrived) this.#drawTallies(position);
    this.#arrived = arrived;
  }

  /** @param {Round} round */
  #build(round) {
    this.#container.style.setProperty("--lanes", String(round.size.n + 1));
    const at = layout(round, this.#size.width, this.#size.height);
    const bands = round.phases.map((_, column) => band(round, column, at));
    const arrows = arrowsOf(round, at);
    this.#root.classList.toggle("narrow", at.narrow);
    this.#root.classList.toggle("dense", round.size.n > 5);
    const lanes = partiesOf(round).map((party) => lane(round, party, at));
    this.#root.replaceChildren(...bands, ...lanes, ...arrows.map(({ group }) => group));
    this.#scene = { round, at, bands, arrows, fastLanes: fastLanesOf(round), tallies: new Map() };
    this.#arrived = -1;
  }

  /** @param {number} position */
  #drawTallies(position) {
    const { round, at, fastLanes, tallies } = this.#scene;
    for (const quorum of partiesOf(round).flatMap((party) => quorumsAt(round, position, party))) {
      const { kind, holder, signers, needed } = quorum;
      if (kind === (fastLanes.includes(holder) ? "commit" : "fast")) continue;
      const column = round.phases.indexOf(kind === "fast" ? "commit" : kind);
      const key = `${kind} ${holder}`;
      if (!tallies.has(key)) tallies.set(key, this.#root.appendChild(tally(column, holder, at)));
      const group = tallies.get(key);
      const complete = isComplete(quorum);
      const display = signers.length > 0 ? null : "none";
      setAttributes(group, { class: complete ? "tally complete" : "tally", "data-kind": kind, display });
      setAttributes(group.children[1], { width: (at.tallyWidth * signers.length) / needed });
      setText(group.children[2], `${complete && !at.narrow ? "✓" : ""}${signers.length}/${needed}`);
    }
  }
}
