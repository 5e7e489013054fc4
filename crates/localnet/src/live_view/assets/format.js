// Numbers, times and names as text.

const integers = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const clock = new Intl.DateTimeFormat("en-GB", { timeStyle: "medium" });

/** @param {number | null} value */
export const integer = (value) => (value === null ? "–" : integers.format(value));

/** @param {number} ms */
export const duration = (ms) => (ms >= 1000 ? `${(ms / 1000).toFixed(1)} s` : `${ms.toFixed(ms < 100 ? 1 : 0)} ms`);

/** @param {number} micros */
export const timeOfDay = (micros) => clock.format(micros / 1000);

/** @param {string} text */
export const capitalize = (text) => text.charAt(0).toUpperCase() + text.slice(1);

/** @param {import("./types.js").Party} party */
export const partyName = (party) => (party === "client" ? "client" : `replica ${party}`);

/** @param {number} count @param {string} noun */
export const plural = (count, noun) => `${count} ${noun}${count === 1 ? "" : "s"}`;

/** @param {number[]} ids */
export const replicaNames = (ids) => `${ids.length === 1 ? "replica" : "replicas"} ${ids.join(", ")}`;
