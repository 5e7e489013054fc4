// The throughput and latency of the last minute.

import { byId, render, setText, svg } from "./dom.js";
import { duration, integer } from "./format.js";

/** @import { Sample } from "./types.js" */

const SECONDS = 60;
const MARGIN = { left: 38, right: 4, top: 8, bottom: 18 };
const compact = new Intl.NumberFormat("en", { notation: "compact" });

/**
 * The smallest even round number that is at least `value`.
 * @param {number} value
 */
function ceiling(value) {
  const unit = 10 ** Math.floor(Math.log10(value));
  return unit * ([1, 2, 4, 6, 8].find((factor) => factor * unit >= value) ?? 10);
}

/** @param {{series: (number | null)[][], width: number, height: number, empty: string}} data */
function plot({ series, width, height, empty }) {
  const top = ceiling(Math.max(2, ...series.flat().map((value) => value ?? 0)));
  const x = (/** @type {number} */ index) => MARGIN.left + ((width - MARGIN.left - MARGIN.right) * index) / (SECONDS - 1);
  const y = (/** @type {number} */ value) => MARGIN.top + (height - MARGIN.top - MARGIN.bottom) * (1 - value / top);
  const grid = [0, top / 2, top].flatMap((value) => [
    svg("line", { class: "grid", x1: x(0), x2: x(SECONDS - 1), y1: y(value), y2: y(value) }),
    svg("text", { x: MARGIN.left - 6, y: y(value) + 4, "text-anchor": "end" }, compact.format(value)),
  ]);
  const lines = series.map((values, rank) => {
    const isGap = (/** @type {number} */ index) => (values[index] ?? null) === null;
    const points = values.map((value, index) => {
      if (value === null) return "";
      // A lone sample is drawn as a dot.
      if (isGap(index - 1) && isGap(index + 1)) return `M${x(index)} ${y(value) - 1.5}a1.5 1.5 0 1 0 0.01 0`;
      return `${isGap(index - 1) ? "M" : "L"}${x(index)} ${y(value)}`;
    });
    return svg("path", { class: rank > 0 ? "series second" : "series", d: points.join("") });
  });
  const blank = series.flat().every((value) => value === null);
  return [svg("svg", { "aria-hidden": true }, ...grid, ...lines.reverse(),
    svg("text", { x: x(0), y: height - 2 }, "a minute ago"),
    svg("text", { x: x(SECONDS - 1), y: height - 2, "text-anchor": "end" }, "now"),
    svg("text", { x: x(SECONDS / 2), y: y(top * 0.7), "text-anchor": "middle" }, blank ? empty : ""))];
}

export class Charts {
  /** @type {(Sample | null)[]} */
  #samples = Array(SECONDS).fill(null);

  constructor() {
    new ResizeObserver(() => this.#draw()).observe(byId("throughput"));
  }

  /** @param {Sample} sample */
  add(sample) {
    this.#samples = [...this.#samples.slice(1), sample];
    this.#draw();
  }

  #draw() {
    const { clientWidth: width, clientHeight: height } = byId("throughput");
    if (width === 0) return;
    const values = (/** @type {keyof Sample} */ name) => this.#samples.map((sample) => sample?.[name] ?? null);
    const rates = values("per_second");
    const empty = "No requests in the last minute";
    render(byId("throughput"), { series: [rates.some(Boolean) ? rates : []], width, height, empty }, plot);
    render(byId("latency"), { series: [values("p50_ms"), values("p99_ms")], width, height, empty: "No latency measured" }, plot);
    const rate = rates.at(-1) ?? 0;
    setText(byId("throughput-now"), `${integer(rate)} ${rate === 1 ? "request" : "requests"}/s`);
    const last = this.#samples.findLast((sample) => sample?.p50_ms);
    setText(byId("latency-now"), last ? `― median ${duration(last.p50_ms)} · ┄ p99 ${duration(last.p99_ms)}` : "ms");
  }
}
