/** The ways in which a task is created, and the steps that `../submitter.ts` takes for each. */

import type { ExtraOps } from "../../queue/store/new-message.ts";
import type { ChildOrigin } from "../format/task/record.ts";
import type { JobOrigin, MessageOrigin, Receipt } from "../store/type-context.ts";
import type { RelayStaging } from "./relay.ts";

/** If a comparison of `extraOps` fails, the submission is reported as a duplicate. */
export type Origin =
  | { readonly kind: "submit" | "run" | "submitAll" | "member" }
  | { readonly kind: "member"; readonly child: Pick<ChildOrigin, "followers" | "isCleanupWork"> }
  | { readonly kind: "transaction"; readonly staging: RelayStaging }
  | { readonly kind: "schedule"; readonly extraOps: ExtraOps; readonly at: number; readonly isInputStored?: true }
  | { readonly kind: "child"; readonly extraOps: ExtraOps; readonly child: ChildOrigin }
  | { readonly kind: "relay"; readonly receipt: Receipt }
  | MessageOrigin
  | JobOrigin;

interface Steps {
  /** Checks the input and applies the schema. An input that is already committed can only fail its task. */
  readonly validates: boolean;
  /** Has a producer span, whose context the task stores. The members of one write share it. */
  readonly traces: boolean;
  /** Marks an encrypted type: `first`, or beside the write. An open SQL transaction must not wait for another connection. */
  readonly marks: "first" | "awaited" | "unawaited" | "never";
  /** Compares the type's options with those of its workers, after the write. */
  readonly compares: "awaited" | "unawaited" | "never";
  /** Warns of a cycle of dependencies. */
  readonly warns: boolean;
  /** Adds the remedy to an unknown outcome, which only the application's own call can apply. */
  readonly advises: boolean;
}

// biome-ignore format: one row for each origin
export const STEPS: Readonly<Record<Origin["kind"], Steps>> = {
  submit:      { validates: true,  traces: true,  marks: "awaited",   compares: "awaited",   warns: true,  advises: true },
  run:         { validates: true,  traces: true,  marks: "awaited",   compares: "awaited",   warns: true,  advises: true },
  submitAll:   { validates: true,  traces: true,  marks: "awaited",   compares: "awaited",   warns: false, advises: true },
  transaction: { validates: true,  traces: true,  marks: "unawaited", compares: "unawaited", warns: false, advises: false },
  schedule:    { validates: true,  traces: true,  marks: "awaited",   compares: "awaited",   warns: true,  advises: false },
  message:     { validates: true,  traces: true,  marks: "awaited",   compares: "awaited",   warns: true,  advises: false },
  child:       { validates: true,  traces: true,  marks: "first",     compares: "unawaited", warns: false, advises: false },
  member:      { validates: true,  traces: true,  marks: "first",     compares: "unawaited", warns: false, advises: false },
  relay:       { validates: false, traces: true,  marks: "awaited",   compares: "awaited",   warns: true,  advises: false },
  follower:    { validates: false, traces: false, marks: "first",     compares: "never",     warns: false, advises: false },
  retry:       { validates: false, traces: false, marks: "never",     compares: "never",     warns: false, advises: false },
};
