// A bounded record of the traced messages, grouped by sequence number or view.

import { involvesClient, roundsOf } from "./rounds.js";

/** @import { ClusterEvent, Message, Round, Size } from "./types.js" */
/** @typedef {{epoch: number, messages: Map<string, Message>, rounds: Round[] | null}} Group */

const MAX_ROUNDS = 100;
// Groups without a round, such as the null requests that pad the log, are limited separately so that they evict no round.
const MAX_UNLISTED = 100;
const MAX_GROUP_MESSAGES = 2000;
// An older SUSPECT belongs to an earlier episode in the same view.
const SUSPICION_MICROS = 10e6;

/** @param {Message} message */
const unorderedKey = (message) => `request-${message.sent}`;

/** @param {Message} message @returns {string | null} */
function groupKey(message) {
  switch (message.kind) {
    case "suspect":
    case "evidence":
      return message.view === null ? null : `view-${message.view + 1}-${message.epoch}`;
    case "view-change":
    case "new-view":
      return `view-${message.view}-${message.epoch}`;
    case "checkpoint":
      return `checkpoint-${message.sequence}`;
    default:
      if (message.sequence !== null) return `sequence-${message.sequence}`;
      return message.kind === "request" ? unorderedKey(message) : null;
  }
}

/**
 * Retransmissions share a slot.
 * @param {Message} message
 */
function slotOf(message) {
  const { kind, from, to, view, digest, fields } = message;
  return [kind, from, to, involvesClient(message) ? fields.timestamp : view, digest].join();
}

/**
 * Whether `message` should take the slot of `held`.
 * @param {Message} message @param {Message} held
 */
function supersedes(message, held) {
  if (message.id === held.id || (held.received === null && message.received !== null)) return true;
  return message.kind === "suspect" && message.sent - held.sent > SUSPICION_MICROS;
}

export class Recording {
  /** @type {Map<string, Group>} */
  #groups = new Map();
  /** The reasons for view changes, by the key of their round. @type {Map<string, string>} */
  #reasons = new Map();
  /** @type {Map<number, Size>} */
  #sizes = new Map();
  #epoch = 0;
  /** Oldest first. @type {Round[]} */
  rounds = [];

  /**
   * The first messages of an epoch may arrive before its size is known.
   * @param {number} epoch @param {Size} size
   */
  enterEpoch(epoch, size) {
    this.#epoch = epoch;
    this.#sizes.set(epoch, size);
    for (const group of this.#groups.values()) if (group.epoch === epoch) group.rounds = null;
    this.#rebuild();
  }

  /** @param {Message[]} messages */
  add(messages) {
    for (const message of messages) {
      const key = groupKey(message);
      if (key === null) continue;
      const group = this.#groups.get(key) ?? { epoch: message.epoch, messages: new Map(), rounds: null };
      this.#groups.set(key, group);
      if (message.kind === "request" && message.sequence !== null) this.#groups.delete(unorderedKey(message));
      this.#store(group, message);
    }
    this.#rebuild();
  }

  /**
   * Keeps the first reason given for each view change.
   * @param {ClusterEvent} event
   */
  addEvent({ kind, view, text }) {
    const key = `view-${view}-${this.#epoch}`;
    if (kind !== "view_change" || this.#reasons.has(key)) return;
    this.#reasons.set(key, text);
    if (this.#reasons.size > MAX_ROUNDS) this.#reasons.delete(this.#reasons.keys().next().value);
  }

  /** @param {Round} round @returns {string | undefined} */
  reasonFor(round) {
    return this.#reasons.get(round.key);
  }

  /** @param {Group} group @param {Message} message */
  #store(group, message) {
    const slot = slotOf(message);
    const held = group.messages.get(slot);
    if (held ? !supersedes(message, held) : group.messages.size >= MAX_GROUP_MESSAGES) return;
    group.messages.set(slot, message);
    group.rounds = null;
  }

  #rebuild() {
    const rounds = [];
    let unlisted = 0;
    for (const [key, group] of [...this.#groups].reverse()) {
      const size = this.#sizes.get(group.epoch) ?? this.#sizes.get(this.#epoch);
      group.rounds ??= roundsOf(key, [...group.messages.values()], size);
      const keep = group.rounds.length > 0 ? rounds.length < MAX_ROUNDS : ++unlisted <= MAX_UNLISTED;
      if (keep) rounds.push(...group.rounds);
      else this.#groups.delete(key);
    }
    this.rounds = rounds.sort((a, b) => a.time - b.time).slice(-MAX_ROUNDS);
  }
}
