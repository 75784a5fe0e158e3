/** Says what holds a task, with links to the tasks ahead and to its key or type. */
import type { ReactNode } from "react";
import type { SentencePart } from "../../../../work/operations.ts";
import { formatName, href } from "../../components/index.ts";
import { TaskLink } from "./task-waits.tsx";

export function HoldSentence({ type, parts }: { type: string; parts: readonly SentencePart[] }): ReactNode {
  return (
    <span className="waits sentence">
      {[...parts.entries()].map(([at, part]) => (
        <Part key={at} type={type} part={part} />
      ))}
    </span>
  );
}

function Part({ type, part }: { type: string; part: SentencePart }): ReactNode {
  if (typeof part === "string") return part;
  if ("time" in part) return new Date(part.time).toLocaleString();
  if ("task" in part) return <TaskLink task={part.task} {...(part.task.type === type && { label: part.task.id })} />;
  return (
    <a href={href("tasks", { type, ...part })}>
      <bdi>{formatName("key" in part ? part.key : part.type)}</bdi>
    </a>
  );
}
