// Counts the matching votes that each party holds at a playback position.

import { isLost, messagesOf, opensFastPath, primaryOf } from "./rounds.js";

/** @import { Message, Party, Quorum, Round } from "./types.js" */

/** @param {Message[]} votes */
const senders = (votes) => [...new Set(votes.map((vote) => Number(vote.from)))];

/**
 * The senders of the largest set of matching votes, in order of arrival.
 * @param {Message[]} votes @returns {number[]}
 */
function largestMatch(votes) {
  const sets = [...Map.groupBy(votes, (vote) => vote.digest).values()].map(senders);
  return sets.reduce((best, set) => (set.length > best.length ? set : best), []);
}

/** @param {Round} round @param {number} position @param {Party} holder @returns {Quorum[]} */
export function quorumsAt(round, position, holder) {
  const { n, f, quorum } = round.size;
  const primary = primaryOf(round);
  const arrived = round.steps.filter((step) => step.end <= position).map((step) => step.message);
  // A replica holds the votes that it received and its own.
  const held = (/** @type {string} */ kind) =>
    arrived.filter((vote) => vote.kind === kind && (vote.from === holder || (vote.to === holder && !isLost(vote))));
  const count = (/** @type {string} */ kind, /** @type {number} */ needed, /** @type {number[]} */ signers) =>
    ({ kind, holder, needed, signers: signers.slice(0, needed), proposer: null });

  if (holder === "client") return round.type === "request" ? [count("reply", f + 1, largestMatch(held("reply")))] : [];
  if (round.type === "checkpoint") return [count("checkpoint", quorum, largestMatch(held("checkpoint")))];
  if (round.type === "view-change") return [count("view-change", quorum, senders(held("view-change")))];

  // After a view change the proposal is inside the NEW-VIEW, and only the votes show its digest.
  const reproposed = messagesOf(round, "pre-prepare").length === 0;
  const proposal = reproposed ? held("prepare")[0] : held("pre-prepare").find((message) => message.from === primary);
  const prepares = held("prepare").filter((vote) => vote.from !== primary && vote.digest === proposal?.digest);
  const prepared = count("prepare", quorum, proposal ? [primary, ...largestMatch(prepares)] : []);
  const quorums = [{ ...prepared, proposer: primary }, count("commit", quorum, largestMatch(held("commit")))];
  const triesFastPath = round.steps.some(({ message }) => opensFastPath(message, round.size));
  return triesFastPath ? [...quorums, count("fast", n, largestMatch(held("prepare")))] : quorums;
}

/** @param {Quorum} quorum */
export const isComplete = (quorum) => quorum.signers.length >= quorum.needed;

/**
 * The replicas that hold a complete quorum of one kind at the end of a round.
 * @param {Round} round @param {string} kind @returns {number[]}
 */
export function holdersOf(round, kind) {
  const matches = (/** @type {Quorum} */ quorum) => quorum.kind === kind && isComplete(quorum);
  return [...Array(round.size.n).keys()].filter((id) => quorumsAt(round, Infinity, id).some(matches));
}

/**
 * Whether some replica got matching prepares from all replicas, which commit the batch (R31).
 * @param {Round} round
 */
export const isUnanimous = (round) => holdersOf(round, "fast").length > 0;

/**
 * Whether the batch committed without any COMMIT being sent.
 * @param {Round} round
 */
export const skipsCommit = (round) => messagesOf(round, "commit").length === 0 && isUnanimous(round);
