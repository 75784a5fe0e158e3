/** Loads a result that is too large for the timeline. */
import { type ReactNode, useState } from "react";
import type { Payload } from "../../../server/routes/payload.ts";
import type { StepReference } from "../../../server/routes/task-steps.ts";
import { messageOf } from "../../api.ts";
import { cut, formatBytes, get, Notice } from "../../components/index.ts";
import { PayloadView } from "./parts.tsx";

/** A browser takes seconds to lay out megabytes of text. */
const MAX_SHOWN = 262_144;

function download(name: string, text: string): void {
  const href = URL.createObjectURL(new Blob([text], { type: "application/json" }));
  Object.assign(document.createElement("a"), { href, download: name }).click();
  window.setTimeout(() => URL.revokeObjectURL(href), 60_000);
}

export function LargeResult({ step, bytes }: { step: StepReference; bytes: number }): ReactNode {
  const [{ result, problem, isLoading }, setState] = useState<{
    result?: Payload | null;
    problem?: string;
    isLoading?: true;
  }>({});
  const load = (): void => {
    setState({ isLoading: true });
    get("getStepResult", step).then(
      (loaded) => setState({ result: loaded }),
      (error: unknown) => setState({ problem: messageOf(error) }),
    );
  };
  if (!result)
    return (
      <>
        <button type="button" disabled={isLoading} onClick={load}>
          Show result ({formatBytes(bytes)})
        </button>
        {problem && <Notice tone="bad">{problem}</Notice>}
      </>
    );
  const { text } = result;
  return (
    <div className="payload">
      <div className="row">
        <button type="button" onClick={() => setState({})}>
          Hide result
        </button>
        <button type="button" onClick={() => download(`${step.id}-${step.name}.json`, text)}>
          Download
        </button>
      </div>
      <PayloadView payload={{ ...result, text: cut(text, MAX_SHOWN), truncated: text.length > MAX_SHOWN }} />
    </div>
  );
}
