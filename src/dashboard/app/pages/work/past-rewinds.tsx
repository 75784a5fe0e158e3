/** The rewinds in a task's timeline. */
import type { ReactNode } from "react";
import type { TaskRewind } from "../../../../index.ts";
import { Time } from "../../components/index.ts";
import { plural } from "./parts.tsx";
import { stepLabel } from "./task-rewind.tsx";

export function PastRewinds({ rewinds = [] }: { rewinds: readonly TaskRewind[] | undefined }): ReactNode {
  return rewinds.map(({ at, id, from, messages, stepCount }) => (
    <p key={`${at} ${id}`} className="table-note">
      A rewind to the <bdi>{stepLabel(from)}</bdi> repeated {plural(stepCount, "step")} and{" "}
      {messages === "keep" ? "kept" : "discarded"} the messages, <Time ms={at} />.
    </p>
  ));
}
