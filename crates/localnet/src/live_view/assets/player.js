// Playback: the round on screen, the position in it and the selected message. Frames are requested only while it moves.

import { isWorthFollowing } from "./rounds.js";

/** @import { Round, Step } from "./types.js" */

const COLUMNS_PER_SECOND = 1.7;
const reducedMotion = matchMedia("(prefers-reduced-motion: reduce)");

export class Player {
  /** @type {Round | null} */
  round = null;
  /** The playback position, in columns. */
  position = 0;
  /** The id of the selected message. @type {string | number | null} */
  selected = null;
  paused = false;
  /** Whether newer rounds replace the one on screen. */
  following = true;

  /** @type {Round[]} */
  #rounds = [];
  #limit = Infinity;
  #skipAhead = false;
  #frame = 0;
  #onChange;

  /** @param {() => void} onChange */
  constructor(onChange) {
    this.#onChange = onChange;
  }

  /** @returns {Step | undefined} */
  get selectedStep() {
    return this.round?.steps.find((step) => step.message.id === this.selected);
  }

  get moving() {
    return !this.paused && this.position < this.#end;
  }

  /** Whether the diagram is moving or waiting for the next round. */
  get playing() {
    return this.moving || (this.following && !this.paused);
  }

  get #end() {
    return Math.min(this.#limit, this.round?.steps.at(-1)?.end ?? 0);
  }

  /**
   * Takes the recording's latest rounds.
   * @param {Round[]} rounds
   */
  update(rounds) {
    this.#rounds = rounds;
    const current = rounds.find((round) => round.key === this.round?.key);
    // A request gets a new key once it is ordered.
    if (!current && this.round?.view === null) this.#skipAhead = true;
    this.round = current ?? this.round;
    this.#changed();
  }

  /**
   * Plays `round` from column `from` to column `until`, and stays there.
   * @param {Round} round
   */
  open(round, from = 0, until = Infinity) {
    this.following = false;
    this.#load(round, from, until);
    this.#changed();
  }

  /** Follows new rounds, and cuts the current playback short for the next one. */
  follow() {
    this.following = this.#skipAhead = true;
    this.paused = false;
    this.selected = null;
    this.#limit = Infinity;
    this.#changed();
  }

  stopFollowing() {
    this.following = false;
    this.#changed();
  }

  replay() {
    if (this.round) this.open(this.round);
  }

  /** Pauses or plays. At the end of a round, playing starts again from its beginning. */
  togglePause() {
    this.paused = this.playing;
    this.#limit = Infinity;
    if (!this.paused) {
      this.selected = null;
      if (!this.following && this.position >= this.#end) this.position = 0;
    }
    this.#changed();
  }

  /**
   * Selects a message without moving.
   * @param {Step} step
   */
  select(step) {
    this.#stopAt(Math.max(this.position, step.end), step);
  }

  /**
   * Moves by one message.
   * @param {1 | -1} direction
   */
  step(direction) {
    const steps = this.round?.steps ?? [];
    const index = this.selectedStep ? steps.indexOf(this.selectedStep) : steps.findLastIndex((step) => step.end <= this.position);
    const step = steps[Math.min(index + direction, steps.length - 1)];
    this.#stopAt(step?.end ?? 0, step);
  }

  /**
   * Moves to the end of the next or previous phase.
   * @param {1 | -1} direction
   */
  stepPhase(direction) {
    const from = this.selectedStep?.end ?? this.position;
    const next = this.round?.steps.find((step) => step.end > from);
    this.seek(direction > 0 ? (next?.column ?? Infinity) + 1 : Math.ceil(from) - 1);
  }

  /**
   * Stops at the last message that has arrived at `position`.
   * @param {number} position
   */
  seek(position) {
    const step = this.round?.steps.findLast((step) => step.end <= position);
    this.#stopAt(step?.end ?? 0, step);
  }

  /** @param {number} position @param {Step | undefined} step */
  #stopAt(position, step) {
    if (!this.round) return;
    this.paused = true;
    this.following = false;
    this.position = position;
    this.selected = step?.message.id ?? null;
    this.#changed();
  }

  /** @param {Round} round */
  #load(round, from = 0, until = Infinity) {
    this.round = round;
    this.position = from;
    this.selected = null;
    this.paused = this.#skipAhead = false;
    this.#limit = until;
  }

  #changed() {
    if (this.following && !this.paused && (this.#skipAhead || !this.moving)) {
      const newest = this.#rounds.findLast(isWorthFollowing);
      if (newest && newest.key !== this.round?.key) this.#load(newest);
    }
    if (reducedMotion.matches && this.moving) this.position = this.#end;
    if (this.moving && !this.#frame) this.#requestFrame(performance.now());
    this.#onChange();
  }

  /** @param {number} previous The time of the previous frame. */
  #requestFrame(previous) {
    this.#frame = requestAnimationFrame((now) => {
      this.#frame = 0;
      const seconds = Math.max(0, now - previous) / 1000;
      if (this.moving) this.position = Math.min(this.#end, this.position + seconds * COLUMNS_PER_SECOND);
      if (this.moving) this.#requestFrame(now);
      this.#changed();
    });
  }
}
