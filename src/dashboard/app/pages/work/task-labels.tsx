/** Shows a task's labels, each as a link to the tasks that share it. */
import type { ReactNode } from "react";
import type { TaskLabels } from "../../../../index.ts";
import { href } from "../../components/index.ts";

/** The search reads the same syntax. */
function labelPairs(labels: TaskLabels): string[] {
  return Object.entries(labels).map(([name, text]) => `${name}=${/[\s"]/.test(text) ? JSON.stringify(text) : text}`);
}

export function LabelLinks({ labels }: { labels: TaskLabels }): ReactNode {
  return (
    <div className="row labels">
      {labelPairs(labels).map((pair) => (
        <a key={pair} className="mono" href={href("tasks", { labels: pair })}>
          {pair}
        </a>
      ))}
    </div>
  );
}
