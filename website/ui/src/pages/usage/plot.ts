// Draws with uPlot. Only pages with a graph load this file.
import uPlot from "uplot";

export interface Drawing {
  /** The times in Unix seconds, then the values of each line; null is a gap. */
  data: [number[], ...(number | null)[][]];
  format: (value: number) => string;
  /** The vertical axis reaches at least this value. */
  top: number;
  /** Puts the ticks at powers of two. */
  binary?: boolean;
  /** Receives the index of the point under the pointer. */
  onPoint: (index: number | null) => void;
}

const day = 86400;
const powersOfTwo = Array.from({ length: 52 }, (_, i) => 2 ** i);

function timeLabel(seconds: number, between: number): string {
  const parts: Intl.DateTimeFormatOptions = between < day ? { timeStyle: "short" } : { day: "numeric", month: "short" };
  return new Date(seconds * 1000).toLocaleString("en-GB", parts);
}

/** The points between two gaps, which no line would show. */
function isolated(plot: uPlot, line: number): number[] {
  const values = [...(plot.data[line] ?? [])];
  const has = (i: number) => typeof values[i] === "number";
  return [...values.keys()].filter((i) => has(i) && !has(i - 1) && !has(i + 1));
}

/** Fills an element with a graph, until the returned function is called. */
export function draw(element: HTMLElement, { data, format, top, binary, onPoint }: Drawing): () => void {
  // A canvas knows neither variables nor light-dark(), so the element resolves them.
  const colour = (name: string) => () => {
    element.style.color = `var(--${name})`;
    return getComputedStyle(element).color;
  };
  const axis = { stroke: colour("muted"), grid: { stroke: colour("line"), width: 1 }, ticks: { show: false } };
  const line = (name: string, dash: number[]): uPlot.Series => ({
    stroke: colour(name),
    width: 1.5,
    dash,
    points: { show: false, filter: isolated, fill: colour(name) },
  });
  const size = () => ({ width: element.clientWidth, height: element.clientHeight });
  const options: uPlot.Options = {
    ...size(),
    padding: [10, 18, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false }, sync: { key: "usage" } },
    scales: { y: { range: (_, __, highest) => [0, Math.max(top, highest * 1.05)] } },
    series: [{}, line("accent", []), line("warn", [5, 2])].slice(0, data.length),
    axes: [
      { ...axis, size: 24, space: 48, values: (_, ticks, __, ___, step) => ticks.map((t) => timeLabel(t, step)) },
      { ...axis, size: 72, space: 24, values: (_, ticks) => ticks.map(format), ...(binary && { incrs: powersOfTwo }) },
    ],
    hooks: { setCursor: [({ cursor }) => onPoint(cursor.idx ?? null)] },
  };
  const plot = new uPlot(options, data, element);
  const resized = new ResizeObserver(() => plot.setSize(size()));
  resized.observe(element);
  const scheme = matchMedia("(prefers-color-scheme: dark)");
  scheme.onchange = () => plot.redraw();
  const themed = new MutationObserver(() => plot.redraw());
  themed.observe(document.documentElement, { attributeFilter: ["style"] });
  return () => {
    scheme.onchange = null;
    themed.disconnect();
    resized.disconnect();
    plot.destroy();
    onPoint(null);
  };
}
