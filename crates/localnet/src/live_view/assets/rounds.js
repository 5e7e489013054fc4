// Turns a group of messages into rounds, the units that the diagram draws.

/** @import { Message, Round, Size } from "./types.js" */

export const REQUEST_PHASES = ["request", "pre-prepare", "prepare", "commit", "reply"];
/** The share of a column's playback time for which a message is in flight. */
export const FLIGHT = 0.55;

/** @param {Round} round */
export const primaryOf = (round) => (round.view === null ? null : round.view % round.size.n);

/** @param {Round} round @param {string} kind @returns {Message[]} */
export const messagesOf = (round, kind) => round.steps.map((step) => step.message).filter((message) => message.kind === kind);

/**
 * Whether a message is the primary's PREPARE, which serves only the fast path and is invalid in protocol version 1 (R31).
 * @param {Message} message @param {Size} size
 */
export const opensFastPath = ({ kind, from, view }, size) => size.hasFastPath && kind === "prepare" && from === view % size.n;

/**
 * The digests that the primary proposed: more than one if it equivocated.
 * @param {Round} round
 */
export function proposedDigests(round) {
  const proposals = messagesOf(round, "pre-prepare").filter((message) => message.from === primaryOf(round));
  return [...new Set(proposals.map((message) => message.digest))].sort();
}

/**
 * Whether a view change has neither a suspicion nor evidence as its cause, so that the primary's turn was simply over.
 * @param {Round} round
 */
export const isRotation = (round) => round.type === "view-change" && round.phases[0] === "view-change";

/**
 * Whether the live diagram should switch to a round. A view change counts once f + 1 replicas take part, unless it is rotation.
 * @param {Round} round
 */
export function isWorthFollowing(round) {
  if (round.type !== "view-change") return round.type === "request";
  return !isRotation(round) && new Set(round.steps.map((step) => step.message.from)).size > round.size.f;
}

/**
 * Arrivals of requests and replies are not traced.
 * @param {Message} message
 */
export const involvesClient = (message) => message.from === "client" || message.to === "client";

/** @param {Message} message */
export const isLost = (message) => message.received === null && !involvesClient(message);

/**
 * Orders by arrival, with undelivered messages last.
 * @param {Message} a @param {Message} b
 */
const byArrival = (a, b) => Number(isLost(a)) - Number(isLost(b)) || (a.received ?? a.sent) - (b.received ?? b.sent);

/** @param {Omit<Round, "steps" | "time">} round @param {Message[]} messages @returns {Round} */
function withSteps(round, messages) {
  const steps = round.phases.flatMap((kind, column) => {
    const phase = messages.filter((message) => message.kind === kind).sort(byArrival);
    return phase.map((message, index) => ({ message, column, end: column + 1 - (1 - FLIGHT) * (1 - (index + 1) / phase.length) }));
  });
  // A request may wait through a view change and a suspicion may linger, so a round begins with its first other message.
  const own = messages.filter((message) => message.kind !== "request" && message.kind !== "suspect");
  return { ...round, steps, time: Math.min(...(own.length > 0 ? own : messages).map((message) => message.sent)) };
}

/**
 * One round for each view in which the batch was proposed or first answered.
 * @param {string} key @param {Message[]} all @param {Size} size
 */
function requestRounds(key, all, size) {
  // A batch may carry many requests. The diagram follows the first.
  const first = all.find((message) => message.kind === "request") ?? all.find((message) => message.kind === "reply");
  const messages = all.filter((message) => !involvesClient(message) || message.fields.timestamp === first?.fields.timestamp);

  const proposals = messages.filter((message) => message.kind === "pre-prepare" && !message.fields.null_request);
  const replies = messages.filter((message) => message.kind === "reply").sort((a, b) => a.sent - b.sent);
  // A NEW-VIEW proposes without a PRE-PREPARE, so only the replies show that a later view finished the request.
  const votes = messages.filter((message) => message.kind === "commit" || opensFastPath(message, size));
  const decided = replies[0] && votes.findLast((message) => message.sent <= replies[0].sent);
  const views = [...new Set([...proposals, ...(decided ? [decided] : [])].map((message) => message.view))].sort((a, b) => a - b);
  if (views.length === 0 && first?.kind === "request") views.push(null);

  return views.map((view) => {
    const belongs = (/** @type {Message} */ message) =>
      message.kind === "request" || (message.kind === "reply" ? view === (decided?.view ?? views.at(-1)) : message.view === view);
    const { sequence } = messages[0];
    const own = messages.filter(belongs);
    return withSteps({ key: `${key}-${view}`, type: "request", view, sequence, size, phases: REQUEST_PHASES }, own);
  });
}

/**
 * Leaves out evidence that its recipient already held. A replica skips it before the trace sees it, so it would look undelivered.
 * @param {Message[]} messages
 */
function withoutKnownEvidence(messages) {
  const evidence = messages.filter((message) => message.kind === "evidence");
  const holding = (/** @type {Message} */ message, /** @type {Message["to"]} */ replica) => `${replica} ${message.fields.offence}`;
  const held = new Set(
    evidence.flatMap((message) => [message.from, ...(isLost(message) ? [] : [message.to])].map((id) => holding(message, id))),
  );
  return messages.filter((message) => !(message.kind === "evidence" && isLost(message) && held.has(holding(message, message.to))));
}

/** @param {string} key @param {Message[]} messages @param {Size} size @returns {Round[]} */
export function roundsOf(key, messages, size) {
  const [type, number] = key.split("-");
  if (type === "checkpoint") {
    return [withSteps({ key, type, view: null, sequence: Number(number), size, phases: ["checkpoint"] }, messages)];
  }
  if (type !== "view") return requestRounds(key, messages, size);
  const causes = ["evidence", "suspect"].filter((kind) => messages.some((message) => message.kind === kind));
  const phases = [...causes, "view-change", "new-view"];
  return [withSteps({ key, type: "view-change", view: Number(number), sequence: null, size, phases }, withoutKnownEvidence(messages))];
}
