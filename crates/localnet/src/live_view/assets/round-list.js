// The list of recorded rounds, newest first.

import { outcomeOf, titleOf } from "./describe.js";
import { byId, html, renderList, setAttributes, setText } from "./dom.js";

/** @import { Round } from "./types.js" */

export class RoundList {
  #list = byId("rounds");
  /** @type {Round[]} */
  #rounds = [];
  #index = -1;
  /** A round is replaced whenever it changes, so each is described once. @type {WeakSet<Round>} */
  #described = new WeakSet();

  /** @param {(round: Round) => void} onOpen */
  constructor(onOpen) {
    const open = (/** @type {number} */ index) => {
      if (!this.#rounds[index]) return;
      this.#list.children[index].scrollIntoView({ block: "nearest" });
      onOpen(this.#rounds[index]);
    };
    this.#list.addEventListener("click", (event) => open([...this.#list.children].indexOf(event.target.closest("li"))));
    this.#list.addEventListener("keydown", (event) => {
      const index = { ArrowDown: this.#index + 1, ArrowUp: this.#index - 1, Home: 0, End: this.#rounds.length - 1 }[event.key];
      if (index === undefined) return;
      event.preventDefault();
      open(index);
    });
  }

  /** @param {Round[]} rounds Oldest first. @param {string | undefined} current The key of the round on screen. */
  show(rounds, current) {
    this.#rounds = rounds.toReversed();
    this.#index = this.#rounds.findIndex((round) => round.key === current);
    const create = (/** @type {Round} */ round) => html("li", { id: round.key, role: "option" }, html("span"), html("span"));
    renderList(this.#list, this.#rounds, (round) => round.key, create, (item, round) => {
      setAttributes(item, { "aria-selected": round.key === current });
      if (this.#described.has(round)) return;
      this.#described.add(round);
      const { text, tone } = outcomeOf(round);
      setAttributes(item, { class: tone });
      setText(item.firstChild, titleOf(round));
      setText(item.lastChild, text);
    });
    setAttributes(this.#list, { "aria-activedescendant": this.#index < 0 ? null : current });
    setText(byId("rounds-count"), rounds.length > 0 ? `latest ${rounds.length}` : "");
  }
}
