/** Draws a task's dependencies in columns, from the earliest on the left to the task itself on the right. */
import type { ReactNode } from "react";
import type { TaskReference } from "../../../../index.ts";
import type { TaskNode } from "../../../server/routes/task-details.ts";
import { Card, href, Loaded, useLive } from "../../components/index.ts";
import { StateBadge } from "./task-state.tsx";

const NODE = { width: 200, height: 56 };
const STEP = { x: 256, y: 72 };
const GAP = STEP.x - NODE.width;

const curve = (dy: number): string => `c24 0 24 ${dy} 48 ${dy}`;

export function DependencyGraph({ type, id }: TaskReference): ReactNode {
  const live = useLive("getTaskGraph", { type, id }, 5_000);
  return (
    <Card title="Dependencies" padded>
      <Loaded live={live}>
        {({ nodes, truncated }) => (
          <>
            <Graph nodes={nodes} />
            {truncated && <small className="muted">Only the nearest {nodes.length} tasks are shown.</small>}
          </>
        )}
      </Loaded>
    </Card>
  );
}

/** Returns each node's column, which is the length of its longest chain of dependencies. */
function columnsOf(nodes: readonly TaskNode[]): number[] {
  const columns: number[] = [];
  const visit = (index: number): number => {
    if (columns[index] === undefined) {
      // Set before recursing, so that a dependency cycle cannot cause infinite recursion.
      columns[index] = -1;
      columns[index] = 1 + Math.max(-1, ...(nodes[index]?.after ?? []).map(visit));
    }
    return columns[index];
  };
  return nodes.map((_, index) => visit(index));
}

function Graph({ nodes }: { nodes: readonly TaskNode[] }): ReactNode {
  const columns = columnsOf(nodes);
  const sizeOf = (column: number, end?: number): number =>
    columns.slice(0, end).filter((other) => other === column).length;
  const rows = Math.max(...columns.map((column) => sizeOf(column)));
  const position = (index: number): { left: number; top: number } => {
    const column = columns[index] ?? 0;
    return { left: column * STEP.x, top: (sizeOf(column, index) + Math.floor((rows - sizeOf(column)) / 2)) * STEP.y };
  };
  const arrow = (from: number, to: number): string => {
    const [x1, y1] = [position(from).left + NODE.width, position(from).top + NODE.height / 2];
    const [x2, y2] = [position(to).left, position(to).top + NODE.height / 2];
    // An arrow that skips a column runs between two rows, so that no node hides it.
    const y = x2 - x1 === GAP ? y1 : y1 + STEP.y / 2;
    const detour = y === y1 ? "" : `${curve(y - y1)}H${x2 - GAP}`;
    return `M${x1} ${y1}${detour}${curve(y2 - y)}H${x2}m-5 -4l5 4l-5 4`;
  };
  return (
    <div className="task-graph">
      <svg aria-hidden="true" width={Math.max(...columns) * STEP.x + NODE.width} height={rows * STEP.y}>
        <path d={nodes.flatMap(({ after }, to) => after.map((from) => arrow(from, to))).join("")} />
      </svg>
      {nodes.map(({ type, id, state, after }, index) => (
        <a
          key={JSON.stringify([type, id])}
          href={href("tasks", { type, id })}
          aria-current={index === 0 || undefined}
          title={after.length === 0 ? id : `${id} depends on ${after.map((from) => nodes[from]?.id).join(", ")}`}
          style={{ ...NODE, ...position(index) }}
        >
          <span className="mono one-line">{id}</span>
          <small className="muted one-line">{type}</small>
          <StateBadge state={state} />
        </a>
      ))}
    </div>
  );
}
