import { useState } from "preact/hooks";
import { clock, duration } from "../../format";

export type Point = [seconds: number, value: number];

interface Props {
  title: string;
  to: string;
  /** The oldest first. The last is the present. */
  points: Point[];
  unit: (value: number) => string;
}

const [width, height] = [300, 50];

/** A number with its history. Pointing at the line shows the number of that time. */
export function Trend({ title, to, points, unit }: Props) {
  const [pointed, setPointed] = useState<Point>();
  const [begin = 0] = points[0] ?? [];
  const [end = 0, present = 0] = points.at(-1) ?? [];
  const values = points.map(([, value]) => value);
  const [least, most] = [Math.min(...values), Math.max(...values)];
  const x = (at: number) => ((width * (at - begin)) / Math.max(1, end - begin)).toFixed(1);
  const y = (value: number) => (height - 1 - ((height - 6) * value) / (most || 1)).toFixed(1);
  const line = `M${points.map(([at, value]) => `${x(at)} ${y(value)}`).join("L")}`;
  const span = duration(1000 * Math.max(60, end - begin));
  const point = (event: PointerEvent) => {
    const box = (event.currentTarget as Element).getBoundingClientRect();
    const wanted = begin + ((end - begin) * (event.clientX - box.left)) / box.width;
    setPointed(points.reduce((a, b) => (Math.abs(a[0] - wanted) < Math.abs(b[0] - wanted) ? a : b)));
  };
  return (
    <a class="card tile" href={to}>
      <span class="muted">{title}</span> <strong>{unit(pointed?.[1] ?? present)}</strong>{" "}
      <small>{pointed ? `at ${clock(1000 * pointed[0]).slice(0, 5)}` : `last ${span}`}</small>
      <svg
        role="img"
        aria-label={`between ${unit(least)} and ${unit(most)}`}
        viewBox={`0 0 ${width} ${height}`}
        preserveAspectRatio="none"
        onPointerMove={point}
        onPointerLeave={() => setPointed(undefined)}
      >
        <path class="area" d={`${line}V${height}H0z`} />
        <path d={line} />
        {pointed && <path class="cursor" d={`M${x(pointed[0])} 0V${height}`} />}
      </svg>
    </a>
  );
}
