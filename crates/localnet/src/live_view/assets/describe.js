// The title, outcome and summary of a round.

import { duration, replicaNames } from "./format.js";
import { holdersOf, isComplete, isUnanimous, quorumsAt, skipsCommit } from "./quorums.js";
import { isRotation, messagesOf, primaryOf, proposedDigests } from "./rounds.js";

/** @import { Round } from "./types.js" */

const CHECKPOINT_SUMMARY =
  "A quorum of matching state digests moves the watermarks. An idle primary skips ahead to a checkpoint with null requests.";

/** @param {Round} round */
export function titleOf(round) {
  if (round.type === "view-change") return `Change to view ${round.view}`;
  if (round.type === "checkpoint") return `Checkpoint ${round.sequence}`;
  const operation = round.steps.find((step) => step.message.fields.operation)?.message.fields.operation ?? "batch";
  return round.sequence === null ? String(operation) : `#${round.sequence} ${operation}`;
}

/**
 * The time until f + 1 matching replies were sent, if they were.
 * @param {Round} round @returns {string | null}
 */
function acceptance(round) {
  const [replies] = quorumsAt(round, Infinity, "client");
  if (!isComplete(replies)) return null;
  const last = messagesOf(round, "reply").find((reply) => reply.from === replies.signers.at(-1));
  return duration((last.sent - startOf(round)) / 1000);
}

/**
 * The time of the first message.
 * @param {Round} round
 */
export const startOf = (round) => Math.min(...round.steps.map((step) => step.message.sent));

/** @param {Round} round @returns {{text: string, tone: string}} */
export function outcomeOf(round) {
  if (round.type === "checkpoint") return { text: "", tone: "" };
  if (isRotation(round)) return { text: `turn of ${primaryOf(round)}`, tone: "" };
  if (round.type === "view-change") {
    if (messagesOf(round, "new-view").length > 0) return { text: `primary ${primaryOf(round)}`, tone: "warn" };
    return { text: messagesOf(round, "view-change").length > 0 ? "unfinished" : "only suspected", tone: "warn" };
  }
  if (proposedDigests(round).length > 1) return { text: "≠ conflict", tone: "bad" };
  const wait = acceptance(round);
  if (wait) return { text: `✓ ${skipsCommit(round) ? "fast, " : ""}${wait}`, tone: "good" };
  if (round.view === null) return { text: "no proposal", tone: "warn" };
  const committed = holdersOf(round, "commit").length > 0 || isUnanimous(round);
  return committed ? { text: "✓ committed", tone: "good" } : { text: "no quorum", tone: "warn" };
}

/**
 * A sentence about the fast path after a space, or nothing if the prepares were not unanimous.
 * @param {Round} round
 */
function fastPathNote(round) {
  if (skipsCommit(round)) return ` All ${round.size.n} prepares matched, so the commit phase was skipped.`;
  return isUnanimous(round) ? " The fast path raced the commit phase; either one commits the batch." : "";
}

/** @param {Round} round @param {string | undefined} reason The reason for a view change. */
export function summaryOf(round, reason) {
  if (round.type === "checkpoint") return CHECKPOINT_SUMMARY;
  if (round.type === "view-change") {
    if (reason) return reason;
    const senders = [...new Set(messagesOf(round, "suspect").map((message) => Number(message.from)))].sort((a, b) => a - b);
    if (senders.length === 0) return `Primaries take turns. Replica ${primaryOf(round)} is the primary of view ${round.view}.`;
    return `The primary is suspected by ${replicaNames(senders)}. A view change needs f + 1 = ${round.size.f + 1} replicas.`;
  }
  if (round.view === null) return "No proposal for this request has been traced yet.";
  const place = `View ${round.view}, sequence number ${round.sequence}.${fastPathNote(round)}`;
  if (proposedDigests(round).length > 1) return `${place} The primary signed conflicting proposals, marked A and B.`;
  if (messagesOf(round, "pre-prepare").length === 0) return `${place} The new primary proposed this batch again in its NEW-VIEW.`;
  const wait = acceptance(round);
  return wait ? `${place} Enough replicas had replied after ${wait}.` : place;
}
