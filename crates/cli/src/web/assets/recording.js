// A bounded record of the traced messages, grouped by sequence number or view.

import { roundsOf } from "./rounds.js";

/** @import { ClusterEvent, Message, Round, Size } from "./types.js" */
/** @typedef {{size: Size, messages: Map<string, Message>, rounds: Round[] | null}} Group */

const MAX_ROUNDS = 100;
// Groups without a round, such as the null requests that pad the log, are limited separately so that they evict no round.
const MAX_UNLISTED = 100;
const MAX_GROUP_MESSAGES = 2000;

/** @param {Message} message */
const unorderedKey = (message) => `request-${message.sent}`;

/** @param {Message} message @returns {string | null} */
function groupKey(message) {
  switch (message.kind) {
    case "suspect":
    case "evidence":
      return message.view === null ? null : `view-${message.view + 1}`;
    case "view-change":
    case "new-view":
      return `view-${message.view}`;
    case "checkpoint":
      return `checkpoint-${message.sequence}`;
    default:
      if (message.sequence !== null) return `sequence-${message.sequence}`;
      return message.kind === "request" ? unorderedKey(message) : null;
  }
}

/** Retransmissions share a slot. @param {Message} message */
function slotOf({ kind, from, to, view, digest, fields }) {
  return [kind, from, to, kind === "request" ? null : view, digest, fields.timestamp].join();
}

export class Recording {
  /** @type {Map<string, Group>} */
  #groups = new Map();
  /** @type {Map<number, string>} */
  #reasons = new Map();
  /** Oldest first. @type {Round[]} */
  rounds = [];

  /** @param {Message[]} messages @param {Size} size */
  add(messages, size) {
    for (const message of messages) {
      const key = groupKey(message);
      if (key === null) continue;
      const group = this.#groups.get(key) ?? { size, messages: new Map(), rounds: null };
      this.#groups.set(key, group);
      if (message.kind === "request" && message.sequence !== null) this.#groups.delete(unorderedKey(message));
      this.#store(group, message);
    }
    this.#rebuild();
  }

  /** Keeps the first reason given for each view change. @param {ClusterEvent} event */
  addEvent({ kind, view, text }) {
    if (kind !== "view_change" || view === null || this.#reasons.has(view)) return;
    this.#reasons.set(view, text);
    if (this.#reasons.size > MAX_ROUNDS) this.#reasons.delete(this.#reasons.keys().next().value);
  }

  /** @param {number | null} view @returns {string | undefined} */
  reasonFor(view) {
    return this.#reasons.get(view);
  }

  /** @param {Group} group @param {Message} message */
  #store(group, message) {
    const slot = slotOf(message);
    const held = group.messages.get(slot);
    const keep = held
      ? held.id === message.id || (held.received === null && message.received !== null)
      : group.messages.size < MAX_GROUP_MESSAGES;
    if (!keep) return;
    group.messages.set(slot, message);
    group.rounds = null;
  }

  #rebuild() {
    const rounds = [];
    let unlisted = 0;
    for (const [key, group] of [...this.#groups].reverse()) {
      group.rounds ??= roundsOf(key, [...group.messages.values()], group.size);
      const keep = group.rounds.length > 0 ? rounds.length < MAX_ROUNDS : ++unlisted <= MAX_UNLISTED;
      if (keep) rounds.push(...group.rounds);
      else this.#groups.delete(key);
    }
    this.rounds = rounds.sort((a, b) => a.time - b.time).slice(-MAX_ROUNDS);
  }
}
