/** Decides what a handler's call does, from its stored step. */
import type { Step } from "../../format/steps/step-format.ts";

export type Decision =
  /** Hands the stored outcome to the handler. */
  | { readonly action: "replay"; readonly step: Step; readonly position: number }
  /** Begins a step that has no record, or whose record has no outcome. */
  | { readonly action: "start" }
  /** Continues a step between its attempts, a call that a retry has restored, or the wait for a group. */
  | { readonly action: "resume"; readonly step: Step }
  /** Continues a stored sleep, receive or call. */
  | { readonly action: "wait"; readonly step: Step }
  /** Leaves the call pending. */
  | { readonly action: "hold"; readonly step: Step | undefined };

/** A `cancelled` run only registers its cleanups again, and a `dry` one reports each unfinished step. */
export type RunMode = "live" | "cancelled" | "dry";

export function decide(found: Step | undefined, mode: RunMode): Decision {
  const step = found?.state === "reset" ? undefined : found;
  if (step?.finished !== undefined) return { action: "replay", step, position: step.finished };
  if (mode === "cancelled") return { action: "hold", step };
  if (step === undefined) return { action: "start" };
  const resumes = step.kind === "step" || (step.restoredFrom ?? step.awaitsGroup) !== undefined || mode === "dry";
  return { action: resumes ? "resume" : "wait", step };
}
