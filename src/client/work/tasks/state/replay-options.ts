/**
 * The options that decide what a handler sees in a replay. A task stores them with its first step and keeps them until
 * it continues, whatever its later workers and its operator's client have.
 */
import type { ByteString } from "../../../../shared/wire/kv.ts";
import { decodeJson } from "../../../kv/codec.ts";
import { encodeJson } from "./record.ts";
import { PATHS, type StepData } from "./step-format.ts";

/** See `TaskOptions`. */
export interface ReplayOptions {
  readonly stepErrors: "original" | "copy";
  readonly onAmbiguity: "guess" | "refuse";
}

export function replayOptionsOf({
  stepErrors = "original",
  onAmbiguity = "guess",
}: Partial<ReplayOptions>): ReplayOptions {
  return { stepErrors, onAmbiguity };
}

/** Returns undefined if they are those of a task without the marker. */
export function encodeReplayOptions(options: ReplayOptions): ByteString | undefined {
  const encoded = encodeJson(options);
  return encoded === UNMARKED ? undefined : encoded;
}

const UNMARKED = encodeJson(replayOptionsOf({}));

/**
 * Returns undefined if the task has stored no step yet.
 * @throws QuorateError `MALFORMED`
 */
export function storedReplayOptions(data: StepData): ReplayOptions | undefined {
  const stored = data.get(PATHS.options);
  if (stored !== undefined) return replayOptionsOf(Object(decodeJson(PATHS.options, stored)));
  for (const path of data.keys()) if (path.startsWith(PATHS.steps)) return replayOptionsOf({});
  return undefined;
}
