/** Renders an SVG bar chart of Quorate's speed relative to the systems that it is compared with. */
import { median } from "../median.ts";
import { meetsTarget, type Result, ratios } from "./results.ts";

const [WIDTH, LEFT, BARS, TOP, ROW] = [920, 430, 420, 56, 28];
/** Longer bars are cut off, so that one large ratio does not make the others unreadable. */
const MAX_RATIO = 4;

export function chart(results: readonly Result[]): string {
  const bars = results
    .filter(({ workload }) => workload.unit !== "MiB")
    .map((result) => {
      const { name, peer, unit, target } = result.workload;
      const speed = (ratio: number): number => (unit === "/s" ? ratio : 1 / ratio);
      return {
        label: `${name} (${peer})`,
        ratio: speed(median(ratios(result))),
        goal: target === undefined ? null : speed(target),
        met: meetsTarget(result),
      };
    });
  const maxRatio = Math.min(MAX_RATIO, Math.max(1, ...bars.flatMap(({ ratio, goal }) => [ratio, goal ?? 0])));
  const length = (ratio: number): number => Math.round((BARS * Math.min(ratio, maxRatio)) / maxRatio);
  const bottom = TOP + ROW * bars.length;
  const rows = bars.map(({ label, ratio, goal, met }, index) =>
    [
      `<g transform="translate(${LEFT} ${TOP + ROW * index})">`,
      `<text x="-10" y="15" text-anchor="end">${label}</text>`,
      `<rect width="${length(ratio)}" height="20" fill="${met ? "#4c8fd6" : "#e69f45"}"/>`,
      goal === null ? "" : `<path d="M${length(goal)} -2v24" stroke="#111" stroke-width="2"/>`,
      `<text x="${BARS + 14}" y="15">${ratio.toFixed(2)}×</text></g>`,
    ].join(""),
  );
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${WIDTH} ${bottom + 30}" font-family="sans-serif" font-size="13">`,
    "<title>Quorate's speed relative to its peers</title>",
    '<rect width="100%" height="100%" fill="#fff"/>',
    '<text x="16" y="22" font-weight="bold">Speed relative to the peer (longer is faster)</text>',
    `<text x="16" y="40">A black mark is the target. Orange bars miss it. Bars end at ${MAX_RATIO}×.</text>`,
    ...rows,
    `<path d="M${LEFT + length(1)} ${TOP - 6}V${bottom}" stroke="#555" stroke-dasharray="3"/>`,
    `<text x="${LEFT + length(1)}" y="${bottom + 16}" text-anchor="middle">peer</text>`,
    "</svg>\n",
  ].join("\n");
}
